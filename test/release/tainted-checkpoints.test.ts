// Tests that a checkpoint or job that 2bfda3876 marked as tainted restarts only after a confirmation. That commit is
// built and runs in a lab, with the home node n1 and the untrusted node n2. Then both nodes lose power, and n1 comes
// back with this build.
import { eventually } from '../helpers/eventually';
import { parseJoinCommand } from '../helpers/join-command';
import { startLab, type Lab } from '../helpers/lab';
import { pathOfBuild, releasedBuild } from '../helpers/released-builds';
import type { CommandResult } from '../helpers/running';

const WORK = '/srv/work';
const WAIT = 'select(undef, undef, undef, 0.05) until -e "go"';
const PROGRAM = `$| = 1; print "$$\\n"; ${WAIT}; print "restarted as $<\\n"`;
const WHY = /ran on the untrusted node n2 under krg 0\.1.*full access/;
const AS_ANNA = ['setpriv', '--reuid', 'anna', '--regid', 'anna', '--init-groups'];

let lab: Lab;
let oldBuild: string[];
const pids = new Map<string, string>();

const bash = (prefix: readonly string[], script: string): string[] => [
  'env',
  '-C',
  WORK,
  ...prefix,
  'bash',
  '-c',
  script,
];
const run = (prefix: readonly string[], script: string): Promise<string> =>
  lab.output('n1', bash(prefix, script), { cwd: '/', timeoutMs: 90_000 });
const tryAs = (prefix: readonly string[], script: string): Promise<CommandResult> =>
  lab.exec('n1', bash(prefix, script), { cwd: '/' });
const succeeds = (prefix: readonly string[], script: string): Promise<unknown> =>
  eventually(
    () => tryAs(prefix, script),
    ({ code }) => code === 0,
    60_000,
  );
const runOld = (script: string): Promise<string> => run([...oldBuild, ...AS_ANNA], script);

async function writeCheckpoint(name: string, route: readonly string[]): Promise<void> {
  const start = `exec krgrun --allow-untrusted --node n2 perl -e '${PROGRAM}'`;
  const program = lab.spawn('n1', bash([...oldBuild, ...AS_ANNA], start), { cwd: '/' });
  const [, pid = ''] = await program.waitForOutput(/^(\d+)\n/);
  for (const node of route) await runOld(`migrate ${pid} ${node}`);
  await runOld(`checkpoint --kill ${pid}`);
  await program.result();
  pids.set(name, pid);
}

async function startJob(name: string, node: string): Promise<string> {
  const start = `krgrun --allow-untrusted --survive --node ${node} perl -e '${WAIT}; mkdir "${name}"'`;
  const pid = await runOld(`${start} </dev/null >/dev/null 2>&1 & echo $!`);
  await succeeds([], `ls /var/lib/krg/jobs/*.${pid}/${pid}/v* /var/lib/krg/jobs/*.${pid}/appended-*`);
  pids.set(name, pid);
  return pid;
}

beforeAll(async () => {
  oldBuild = [`PATH=${pathOfBuild(releasedBuild('2bfda3876'))}`];
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['sh', '-c', `useradd -m -u 4321 anna && install -d -o anna ${WORK}`]);
  await lab.output('n2', ['mkdir', WORK]);
  const output = await run(
    oldBuild,
    `krgadm init >/dev/null && krgadm cluster stop >/dev/null
    sed -i '/^\\[untrusted]/,/^$/s/^# mode = .*/mode = "round-trip"/' /etc/krg/krg.toml
    kill -HUP $(pgrep -ox krgd) && krgadm token create --untrusted`,
  );
  const { argv, token } = parseJoinCommand(output);
  await lab.output('n2', ['env', ...oldBuild, ...argv], { stdin: token, cwd: '/', timeoutMs: 90_000 });
  await succeeds([...oldBuild, ...AS_ANNA], 'krgrun --allow-untrusted --node n2 true');
  await writeCheckpoint('on the untrusted node', []);
  await writeCheckpoint('in a sandbox at home', ['n1']);
  await startJob('tainted', 'n2');
  // The job leaves with the checkpoint of its departure, which only the mark on the job's directory taints.
  await runOld(`migrate ${await startJob('marked', 'n1')} n2`);
  await lab.kill('n2');
  await lab.kill('n1');
  await lab.boot('n1');
  await succeeds([], 'krgadm nodes');
  await tryAs([], 'krgadm nodes del --force -n 2');
  await run(AS_ANNA, 'touch go');
}, 1_800_000);
afterAll(() => lab.stop());

test.each(['on the untrusted node', 'in a sandbox at home'])(
  'a checkpoint taken %s restarts only with --confirm',
  async (name) => {
    for (const caller of [AS_ANNA, []]) {
      const refused = await tryAs(caller, `restart ${pids.get(name)} </dev/null`);
      expect(refused).toMatchObject({ code: 1, stdout: '', stderr: expect.stringMatching(WHY) as string });
      expect(await run(caller, `restart --confirm ${pids.get(name)} </dev/null`)).toBe('restarted as 4321');
    }
  },
);

test('restart asks on a terminal', async () => {
  const answer = async (text: string): Promise<string> => {
    const restart = lab.spawn(
      'n1',
      bash(AS_ANNA, `script -qec 'restart ${pids.get('on the untrusted node')}' /dev/null`),
      { cwd: '/' },
    );
    await restart.waitForOutput(/\(y\/N\) $/);
    restart.stdin.write(text);
    return (await restart.result()).stdout;
  };
  expect(await answer('\n')).toMatch(/\[restart-tainted\]\s*$/);
  expect(await answer('y\n')).toContain('restarted as 4321');
});

test.each(['tainted', 'marked'])(
  'a %s job waits until its user confirms',
  async (name) => {
    const pid = pids.get(name) ?? '';
    await succeeds([], `krgadm jobs --json | grep -F 'restart --confirm ${pid}' || { krgadm jobs; false; }`);
    expect((await tryAs(AS_ANNA, `restart ${pid} </dev/null`)).stderr).toMatch(WHY);
    expect((await tryAs([], `test -d ${name}`)).code).toBe(1);
    expect(await run(AS_ANNA, `restart --confirm ${pid}`)).toContain('restarts in the background');
    await succeeds([], `test -d ${name} || { krgadm jobs; false; }`);
  },
  150_000,
);
