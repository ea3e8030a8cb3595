// Tests that prlimit, chrt, renice and oom_score_adj at home change a migrated process, although those tools find
// only its deputy. The program is a shell of an ordinary user, which reports its own attributes.
import { ATTACKER as USER, setprivFor } from '../../helpers/attacker';
import { CrashLab } from '../../helpers/crash-lab';
import { eventually, migrateTo } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const SHELL_LOOP = 'echo pid $$; while read -r line; do eval "$line"; done';
const PRINT_ATTRIBUTES = `echo nice $(cut -d" " -f19 /proc/$$/stat) $(chrt -p $$ | cut -d: -f2) oom $(cat /proc/self/oom_score_adj) files $(ulimit -Sn):$(ulimit -Hn) cpu $(ulimit -St):$(ulimit -Ht)`;
const AS_USER = setprivFor(USER).join(' ');

const crashLab = new CrashLab();
let run: TestProcess;
let questions = 0;

jest.setTimeout(120_000);
beforeEach(() => crashLab.ensureReady());
afterEach(async () => {
  crashLab.releaseAll();
  run.stdin.end();
  await run.result();
  expect(await crashLab.findLeftovers()).toBe('');
});
afterAll(() => crashLab.stop());

const atHome = (script: string): Promise<string> => crashLab.lab.output('n1', ['sh', '-ec', script]);

async function startShell(launcher = ''): Promise<number> {
  const command = `exec prlimit --nofile=200:900 --cpu=9000 ${AS_USER} ${launcher} bash -c "$0"`;
  run = crashLab.lab.spawn('n1', ['sh', '-c', command, SHELL_LOOP], { cwd: '/' });
  return Number((await run.waitForOutput(/^pid (\d+)\n/))[1]);
}

async function ask(line: string): Promise<string> {
  run.stdin.write(`printf 'reply ${++questions}: '; ${line}\n`);
  return (await run.waitForOutput(new RegExp(`^reply ${questions}: (.*)\\n`, 'm')))[1] ?? '';
}

const waitForAttributes = (part: string): Promise<string> =>
  eventually(
    () => ask(PRINT_ATTRIBUTES),
    (attributes) => attributes.includes(part),
  );

test.each([
  ['a migrated', 'krgrun --home'],
  ['a remotely launched', 'krgrun --node n2'],
])('changes %s process, and leaves the other attributes as the process set them', async (_name, launcher) => {
  const pid = await startShell(launcher);
  if (launcher.endsWith('--home')) await migrateTo(crashLab.lab, pid, 'n2');
  await ask('ulimit -St 7000; renice 4 $$ >/dev/null; echo');
  await atHome(`${AS_USER} chrt -b -p 0 ${pid}; echo 300 >/proc/${pid}/oom_score_adj`);
  await waitForAttributes('nice 4 SCHED_BATCH 0 oom 300 files 200:900 cpu 7000:9000');
  await atHome(`${AS_USER} prlimit --pid ${pid} --nofile=900: --cpu=8000:8000`);
  const expected = await waitForAttributes('files 900:900 cpu 8000:8000');
  await migrateTo(crashLab.lab, pid, 'n3');
  expect(await ask(PRINT_ATTRIBUTES)).toBe(expected);
});

test("forwards root's privileged values, but never raises a hard limit", async () => {
  const pid = await startShell('krgrun --node n2');
  await ask('ulimit -n 100; echo');
  await atHome(
    `chrt -r -p 1 ${pid}; renice -n -2 -p ${pid}; ${AS_USER} prlimit --pid ${pid} --nofile=700:700`,
  );
  await eventually(
    () => atHome('krgadm log'),
    (log) => log.includes(`${pid} (bash) may not have these new values of its deputy: nofile limit`),
  );
  const expected = await waitForAttributes('nice -2 SCHED_RR|SCHED_RESET_ON_FORK 1');
  expect(expected).toContain('files 100:100');
  await migrateTo(crashLab.lab, pid, 'n3');
  expect(await ask(PRINT_ATTRIBUTES)).toBe(expected);
});

test('forwards a change that is made after the dump of a migration', async () => {
  const pid = await startShell('krgrun --home');
  for (const [target, files] of [
    ['n2', 800],
    ['n3', 700],
  ] as const) {
    crashLab.arm('n1', 'home-dumped');
    const migration = migrateTo(crashLab.lab, pid, target);
    await eventually(() => Promise.resolve(crashLab.isReached('n1', 'home-dumped')), Boolean);
    await atHome(`${AS_USER} prlimit --pid ${pid} --nofile=${files}:${files}`);
    crashLab.disarm('n1', 'home-dumped');
    await migration;
    await waitForAttributes(`files ${files}:${files}`);
  }
});

test('forwards a change that is made while the home agent is down', async () => {
  const pid = await startShell('krgrun --home');
  await migrateTo(crashLab.lab, pid, 'n2');
  await atHome(`kill -STOP $(pgrep -of '^krgd --config'); renice 5 ${pid}; chrt -b -p 0 ${pid}`);
  await crashLab.waitForAgentRestart('n1', await crashLab.killAgent('n1'));
  await waitForAttributes('nice 5 SCHED_BATCH');
});
