// The tools as a user types them, against real agents.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, locateProcess } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, cpus: '0,1' });
});

afterAll(async () => {
  await lab.stop();
});

async function shell(script: string): Promise<{ code: number | null; stdout: string; stderr: string }> {
  return lab.exec('n1', ['bash', '-c', script]);
}

test('krgrun --node starts a command there: PID, home, output and status are those of a child of the shell', async () => {
  const done = await shell(
    "krgrun --node n2 bash -c 'krgps --no-headers -p $$ -o node,home,nmigs; exit 6'; echo $?; seq 3 | krgrun --node n2 awk '{print $1*2}'",
  );
  expect(done.stdout).toBe('n2 n1 0\n6\n2\n4\n6\n');
});

test.each([
  [
    'krgrun --node n7 true',
    2,
    expect.stringMatching(refusalStderr('krgrun', 'unknown-node-name', '"n7"', '1 (n1), 2 (n2)')) as string,
  ],
  [
    'krgrun --nosuch true',
    2,
    'krgrun: unknown option --nosuch: expected --node NODE, --best, --home, --files home|node, --network home|node, --allow NODES, --deny NODES, --lock, --survive, --output=held, --io-uring, --no-io-uring or --ipc\n',
  ],
  ['krgrun /nonexistent', 127, 'krgrun: /nonexistent: command not found\n'],
  ['krgrun /etc/passwd', 126, 'krgrun: /etc/passwd: Permission denied\n'],
])('%s ends with %d and says why', async (command, code, stderr) => {
  expect(await shell(command)).toMatchObject({ code, stdout: '', stderr });
});

test('krgcapset -d in a shell makes its future children migratable, not the shell, and krgrun the command itself', async () => {
  const done = await shell(
    "krgcapset -d +CAN_MIGRATE; sleep 100 & krgcapset -k $! -s | sed -n 4,5p; krgcapset -s | sed -n 5p; kill $!; krgrun --lock bash -c 'krgcapset -s | sed -n 5p; krgps --no-headers -o cantmove -p $$ | sed s/$$/PID/g; true'",
  );
  expect(done.stdout).toMatch(
    /^Effective Capabilities: 03\n\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE\n\tCHANGE_KERRIGHED_CAP\n\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK\n.*krgcapset --unlock --pid PID.*\[locked-by-user\]\n$/,
  );
});

test('with balancing on two loops spread by themselves, a locked one stays, and every decision is in the log', async () => {
  const loops = lab.spawn('n1', [
    'bash',
    '-c',
    'krgrun --lock awk "BEGIN{for(;;);}" & echo $!; krgrun awk "BEGIN{for(;;);}" & echo $!; wait',
  ]);
  const pids = (
    await eventually(
      () => Promise.resolve(loops.stdout),
      (text) => text.split('\n').length === 3,
    )
  )
    .trim()
    .split('\n')
    .map(Number);
  const [locked = 0, unlocked = 0] = pids;
  expect((await shell('krgadm cluster start')).stdout).toBe('Starting cluster... done\n');
  await eventually(
    () => locateProcess(lab, unlocked),
    (node) => node === 'n2',
    60_000,
  );
  expect(await locateProcess(lab, locked)).toBe('n1');
  expect((await shell('krgadm cluster stop --stay')).stdout).toBe('Stopping cluster... done\n');
  const migrationLogPattern = new RegExp(
    `n1 decision .*migrating ${unlocked} \\(awk\\)[^]*n1 migration ${unlocked} \\(awk\\) migrated to n2 \\(balancing\\)`,
  );
  // told a moment after it runs there
  await eventually(
    () => shell('krgadm log'),
    ({ stdout }) => migrationLogPattern.test(stdout),
  );
  expect((await shell(`migrate ${unlocked} home`)).code).toBe(0);
  // refused until both nodes have told how busy they are now
  await eventually(
    () => shell(`migrate ${unlocked} balance`),
    ({ code }) => code === 0,
  );
  expect(await locateProcess(lab, unlocked)).toBe('n2');
  await shell(`kill ${locked} ${unlocked}`);
  await loops.result();
});

test('the agent runs what only asks and prints: nobody starts Node.js for it', async () => {
  const done = await shell(
    `krg=$(dirname "$(command -v krgadm)"); sleep 100 & until [ "$(cat /proc/$!/comm)" = sleep ]; do sleep 0.1; done; PATH=/nowhere
    $krg/krgadm nodes; $krg/krgps --no-headers -o node,comm -p $!; $krg/migrate $! n2 && $krg/krgps --no-headers -o node -p $!
    $krg/krgkill $!; $krg/krgadm --help; echo $?`,
  );
  expect(done.stdout).toBe('1:online\n2:online\nn1 sleep\nn2\n127\n');
  expect(done.stderr).toBe('krgadm: node: command not found\n');
});

test('krgadm nodes status --long says what each node is made of', async () => {
  const output = await eventually(
    async () => (await shell('krgadm nodes status --long')).stdout,
    (text) => /^n1 +processor/m.test(text) && /^n2 +processor/m.test(text),
    60_000,
  );
  for (const node of ['n1', 'n2']) expect(output).toMatch(new RegExp(`^${node} +system +.*Linux \\d`, 'm'));
});

test('a node that does not answer is named on stderr and nothing hangs', async () => {
  await lab.kill('n2');
  const output = await shell('krgps --no-headers -o node -p 65601');
  expect(output).toMatchObject({
    code: 0,
    stdout: 'n1\n',
    stderr: 'krgps: node n2 did not answer; its processes are not listed\n',
  });
});

test('a command whose agent ends before it answers says so', async () => {
  // once it is connected it asks within a moment
  const done = await shell(
    `sleep 60 & krgwait $! & waiting=$!; until ls -l /proc/$waiting/fd | grep -q socket:; do sleep 0.1; done; sleep 1
    kill -9 $(pgrep -f '^/[^ ]*node .*dist/agent/main.js'); wait $waiting; echo $?`,
  );
  expect(done).toMatchObject({
    stdout: '1\n',
    stderr: 'krgwait: lost the connection to the agent before it replied; check krgadm log for the outcome\n',
  });
});
