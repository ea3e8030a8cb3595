// What people are told of the scheduler, and what lasts of what they told it: declines, draining nodes,
// settings, processes from before krg, ends, what stays at home.
import { CrashLab } from '../../helpers/crash-lab';
import { eventually, PRINT_NODE } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';
import { refusalStderr, refusalText, refusalTranscript } from '../../helpers/refusal-matchers';

const crashLab = new CrashLab();
let started: string[] = [];

beforeAll(() => crashLab.ensureReady(), 120_000);
afterEach(async () => {
  crashLab.releaseAll();
  await crashLab
    .shell('n1')
    .run(`krgadm cluster stop --stay; krgadm scheduler automatic default; kill -9 ${started.join(' ')}`);
  started = [];
});
afterAll(() => crashLab.stop(), 60_000);

const run = (node: string, command: string): Promise<string> =>
  crashLab.shell(node).run(`( ${command} ) 2>&1; echo "[$?]"`);
/** Before that it is still the shell, or krgrun, which does not move. */
const waitForComm = (pid: string, name: string): Promise<string> =>
  eventually(
    () => crashLab.shell('n1').run(`cat /proc/${pid}/comm`),
    (comm) => comm === name,
  );
const stateOf = async (node: string): Promise<string> =>
  (await crashLab.shell('n1').run('krgadm nodes -l'))
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .find(([, name]) => name === node)?.[3] ?? '';

test('a node that is emptied is shown as draining everywhere, and what it declines is told with its reason', async () => {
  const shell = crashLab.shell('n1');
  started.push(await shell.run('setsid sleep 1000 < /dev/null > /dev/null 2>&1 & echo $!'));
  await shell.run(`migrate ${started[0] ?? ''} n2`);
  crashLab.arm('n2', 'source-frozen');
  await shell.run('krgadm nodes expel n2 > /dev/null & echo');
  await eventually(
    () => stateOf('n2'),
    (state) => state === 'draining',
  );
  // as Kerrighed's scripts expect it; on a busy machine a node is suspected for a moment
  await eventually(
    () => shell.run('krgadm nodes'),
    (text) => text === '1:online\n2:online\n3:online',
  );
  crashLab.disarm('n2', 'source-frozen');
  await eventually(
    () => stateOf('n2'),
    (state) => state === 'online',
  );
});

test('why a process stays tells who declined it, when and why, and so does the log', async () => {
  const shell = crashLab.shell('n1');
  for (const node of ['n2', 'n3'])
    // short of memory, by their own word
    await shell.run(`krgadm scheduler set --node ${node} min-free-share=0.99`);
  const loops = await shell.run(
    "for i in 1 2 3; do setsid krgrun --home awk 'BEGIN { while (1) n++ }' < /dev/null > /dev/null 2>&1 & echo $!; done",
  );
  started = loops.split('\n');
  await shell.run('krgadm cluster start');
  const rejectionPattern = /(n[23]) rejected (\d+): \1 .*\[target-memory-pressure\]/;
  const log = await eventually(
    () => shell.run('krgadm log'),
    (text) => rejectionPattern.test(text),
    60_000,
  );
  const [, node = '', pid = ''] = rejectionPattern.exec(log) ?? [];
  expect(await crashLab.shell('n3').run(`krgadm why ${pid}`)).toMatch(
    new RegExp(
      `${node} rejected the process [\\d.]+ (ms|s|min) ago: ${node} .*\\[target-memory-pressure\\]\\.`,
    ),
  );
  for (const name of ['n2', 'n3'])
    await shell.run(`krgadm scheduler set --node ${name} min-free-share=default`);
});

test('what could not come home, since it has a file locked, does not leave by itself', async () => {
  const shell = crashLab.shell('n1');
  const program = "import fcntl; f = open('/root/locked', 'w'); fcntl.lockf(f, 2)\nwhile True: pass";
  await shell.run('krgadm cluster start; krgrun --node n2 true');
  started.push(
    await shell.run(
      `setsid krgrun --home /usr/bin/python3 -c "${program}" < /dev/null > /dev/null 2>&1 & echo $!`,
    ),
  );
  await eventually(
    () => shell.run(`krgadm why ${started.at(-1) ?? ''}`),
    (text) => text.includes('it holds a file lock and could not return home until it releases the lock'),
  );
});

test('settings outlast the power of a node', async () => {
  await crashLab.shell('n1').run('krgadm scheduler set --node n3 policy=none migration-attempts=2 speed=1.5');
  await crashLab.lab.kill('n3');
  await crashLab.lab.boot('n3');
  await crashLab.waitUntilSeesAllNodes('n1');
  expect(await run('n1', 'krgadm scheduler show --node n3')).toMatch(
    /\npolicy +none +balance [^]*\nspeed of n3 +1.50 +set manually\n[^]*\nmigration-attempts +2 +3 /,
  );
  await crashLab
    .shell('n1')
    .run('krgadm scheduler set --node n3 policy=default migration-attempts=default speed=default');
});

test('programs that are started one after the other find the CPU that the one before has left, at once', async () => {
  const shell = crashLab.shell('n1');
  // four that have ended would count, what a busy machine lets wait does not
  await shell.run('krgadm cluster start; krgadm scheduler set --node n1 noise-runnable=3.5');
  const names = (): Promise<string> => shell.run(`for i in $(seq 15); do krgrun ${PRINT_NODE}; done`);
  // when the node has come to rest
  await eventually(names, (text) => text === Array.from({ length: 15 }, () => 'n1').join('\n'), 60_000);
  await shell.run('krgadm scheduler set --node n1 noise-runnable=default');
});

test('--best finds the best node though the policy is none, which bears nothing away', async () => {
  const shell = crashLab.shell('n1');
  await shell.run('krgadm scheduler set policy=none; krgadm scheduler set --node n1 speed=0.01');
  await eventually(
    () => shell.run(`krgrun --best ${PRINT_NODE}`),
    (name) => /^n[23]$/.test(name),
  ); // as soon as they are heard of
  expect(await shell.run(`krgrun ${PRINT_NODE}`)).toBe('n1');
  await shell.run('krgadm scheduler set policy=default speed=default');
});

test('a process from before krg is known by the PID that ps shows and by its alias; one that is not there is not', async () => {
  const shell = crashLab.shell('n1');
  const preexistingPid = await eventually(
    () =>
      shell.run('echo 600 > /proc/sys/kernel/ns_last_pid; sleep 1000 < /dev/null > /dev/null 2>&1 & echo $!'),
    (pid) => Number(pid) < 1000,
  );
  started.push(preexistingPid);
  await waitForComm(preexistingPid, 'sleep');
  const alias = String((1 << 22) | Number(preexistingPid));
  const message = `${alias} (sleep) is on n1, where its PID is ${preexistingPid}: it started before krg, so its PID is not unique in the cluster and it cannot migrate.\n[0]`;
  expect(await run('n1', `krgadm why ${preexistingPid}`)).toBe(message);
  expect(await run('n2', `krgadm why ${alias}`)).toBe(message);
  expect(await run('n1', 'krgadm why 1')).toMatch(
    refusalTranscript('krgadm', 'krg-process-not-scheduled', 1, 'n1'),
  );
  expect(await run('n1', 'krgadm why 999')).toMatch(refusalTranscript('krgadm', 'pid-outside-cluster', 999));
  expect(await run('n1', 'krgadm why 98304')).toMatch(
    refusalTranscript('krgadm', 'pid-not-found-on-node', 98_304, 'n1'),
  );
});

test('the way of deciding is shown, set on all nodes or one, refused in a sentence, and survives the agent', async () => {
  expect(await run('n1', 'krgadm scheduler set policy=best')).toMatch(
    new RegExp(
      `^krgadm: .*${refusalText('invalid-scheduler-choice', '"best"', 'policy', 'balance, mosix, round-robin, none').source}\n\\[2\\]$`,
    ),
  );
  expect(await run('n1', 'krgadm scheduler set policy=none reservation-ms=7')).toMatch(
    new RegExp(
      `^krgadm: .*${refusalText('invalid-scheduler-number', '"7"', 'reservation-ms', 1000, 60_000).source}\n\\[2\\]$`,
    ),
  );
  // nothing was changed by half
  expect(await run('n1', 'krgadm scheduler')).toMatch(/^n1, n2, n3:\n[^]*\npolicy +balance +balance +\S/);
  expect(await run('n1', 'krgadm scheduler set policy=mosix migration-attempts=2')).toBe('[0]');
  expect(await run('n1', 'krgadm scheduler set --node n2 policy=none speed=2.5')).toBe('[0]');
  const old = await crashLab.killAgent('n2');
  await crashLab.waitForAgentRestart('n2', old);
  await crashLab.waitUntilSeesAllNodes('n1');
  const settings = JSON.parse(await crashLab.shell('n1').run('krgadm scheduler show --json')) as {
    nodes: { policy: string; speed: number; knobs: Record<string, { value: string; default: string }> }[];
  };
  expect(settings.nodes.map(({ policy, speed }) => [policy, speed])).toEqual([
    ['mosix', 1],
    ['none', 2.5],
    ['mosix', 1],
  ]);
  expect(settings.nodes.map(({ knobs }) => knobs['migration-attempts'])).toMatchObject(
    Array.from({ length: 3 }, () => ({ value: '2', default: '3' })),
  );
  expect(
    await run('n1', 'krgadm scheduler set policy=default speed=default migration-attempts=default'),
  ).toBe('[0]');
  expect(await run('n1', 'krgadm scheduler')).toMatch(/^n1, n2, n3:\n[^]*\npolicy +balance +balance/);
}, 120_000);

test('why a process is where it is, wherever it runs', async () => {
  const shell = crashLab.shell('n1');
  const loop = "awk 'BEGIN { while (1) n++ }' < /dev/null > /dev/null 2>&1 & echo $!";
  const migratable = await shell.run(`setsid krgrun --home ${loop}`);
  const plain = await shell.run(loop);
  started.push(migratable, plain);
  await waitForComm(migratable, 'awk');
  await shell.run(`migrate ${migratable} n2`);
  const answer = await eventually(
    () => crashLab.shell('n3').run(`krgadm why ${migratable}`),
    (text) => text.includes('migrated to n2'),
  );
  expect(answer).toMatch(
    /it has migrated once in .*\.\nn2 has [\d.]+ runnable on \d+ CPUs?[^]*Balancing is off on n2: run `krgadm cluster start`/,
  );
  expect(await crashLab.shell('n3').run(`krgadm why ${plain}`)).toContain(
    'is on n1: it lacks CAN_MIGRATE, so it does not migrate automatically',
  );
  const errors = await shell.run('krgadm why 65000 2>&1; krgadm why x 2>&1; krgadm why 131071 2>&1');
  expect(errors.split('\n').map((line) => `${line}\n`)).toEqual([
    expect.stringMatching(refusalStderr('krgadm', 'pid-outside-cluster', 65_000)),
    expect.stringMatching(refusalStderr('krgadm', 'invalid-pid', '"x"')),
    expect.stringMatching(refusalStderr('krgadm', 'pid-not-found-on-node', 131_071, 'n1')),
  ]);
}, 120_000);

test("what is at somebody's screen stays, busy or not, and what has started a keeper of secrets", async () => {
  const shell = crashLab.shell('n1');
  const login = 'echo 1234 > /proc/self/loginuid; exec setpriv --reuid 1234 --regid 1234 --clear-groups';
  await shell.run(
    `krgadm scheduler automatic sessions; mkdir /tmp/kept; cd /tmp/kept; cp /usr/bin/sleep keeper; chmod 711 keeper
cat > editor <<'END'
[ $1 = keys ] && stty raw
exec awk 'BEGIN { while (1) n++ }'
END
cat > secrets <<'END'
/tmp/kept/keeper 1000 &
while :; do :; done
END
for how in keys lines; do
  tail -f /dev/null | script -qc "echo \\$\\$ > $how; ${login} sh /tmp/kept/editor $how" /dev/null > /dev/null 2>&1 &
done
sh -c 'echo $$ > secrets.pid; ${login} sh /tmp/kept/secrets' > /dev/null 2>&1 &`,
  );
  started = await eventually(
    async () => (await shell.run('cd /tmp/kept; cat keys lines secrets.pid 2> /dev/null')).trim().split('\n'),
    (pids) => pids.length === 3,
  );
  const agent = connectTo(crashLab.lab, 'n1');
  const reasons = async (): Promise<string[]> => {
    const list = await agent.listProcesses({ pids: started.map(Number), withReasons: true, node: 0 });
    const rows = list.ok ? list.value.processes : [];
    return started.map((pid) => {
      const { cantmove, noAutoReason } = rows.find((row) => row.pid === Number(pid)) ?? {};
      return cantmove === '' ? (noAutoReason ?? '') : (cantmove ?? 'gone');
    });
  };
  // once they have computed for a second
  const isClassified = ([keys = '', lines, secrets = '']: string[]): boolean =>
    keys.endsWith('[interactive-terminal]') && lines === '' && /keeper\) is non-dumpable/.test(secrets);
  await eventually(reasons, isClassified, 60_000);
  agent.close();
});
