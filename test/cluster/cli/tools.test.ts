// Tests the command-line tools (krgrun, krgcapset, krgadm, krgps, migrate and krgwait) from a shell, against
// real agents on two virtual nodes.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, locateProcess, untilExecuted } from '../../helpers/migration';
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

test('runs a command remotely with krgrun --node, with the PID, home node, streams and status of a local child', async () => {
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
  ['krgrun --nosuch true', 2, 'krgrun: unknown option --nosuch; see krgrun --help\n'],
  ['krgrun /nonexistent', 127, 'krgrun: /nonexistent: command not found\n'],
  ['krgrun /etc/passwd', 126, 'krgrun: /etc/passwd: Permission denied\n'],
])('%s exits with status %d and an error message', async (command, code, stderr) => {
  expect(await shell(command)).toMatchObject({ code, stdout: '', stderr });
});

test("makes a shell's future children migratable with krgcapset -d, and the command itself with krgrun", async () => {
  const done = await shell(
    "krgcapset -d +CAN_MIGRATE; sleep 100 & krgcapset -k $! -s | sed -n 4,5p; krgcapset -s | sed -n 5p; kill $!; krgrun --lock bash -c 'krgcapset -s | sed -n 5p; krgps --no-headers -o cantmove -p $$ | sed s/$$/PID/g; true'",
  );
  expect(done.stdout).toMatch(
    /^Effective Capabilities: 03\n\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE\n\tCHANGE_KERRIGHED_CAP\n\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK\n.*krgcapset --unlock --pid PID.*\[locked-by-user\]\n$/,
  );
});

test('balances two loops automatically, leaves the locked loop in place, and logs each decision', async () => {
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
  // With balancing on, krgrun could launch a loop on n2, and that loop would never migrate.
  await shell(pids.map((pid) => untilExecuted('awk', pid)).join('; '));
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
  // Poll, because the migration is logged shortly after the process resumes on n2.
  await eventually(
    () => shell('krgadm log --all'),
    ({ stdout }) => migrationLogPattern.test(stdout),
  );
  expect((await shell(`migrate ${unlocked} home`)).code).toBe(0);
  // Retry, because n1 appears to be the least loaded node until both nodes have reported their current load.
  await eventually(
    () => shell(`migrate ${unlocked} balance`).then(() => locateProcess(lab, unlocked)),
    (node) => node === 'n2',
  );
  await shell(`kill ${locked} ${unlocked}`);
  await loops.result();
});

test('executes simple commands inside the agent, without starting Node.js', async () => {
  const done = await shell(
    `krg=$(dirname "$(command -v krgadm)"); sleep 100 & until [ "$(cat /proc/$!/comm)" = sleep ]; do sleep 0.1; done; PATH=/nowhere
    $krg/krgadm nodes; $krg/krgps --no-headers -o node,comm -p $!; $krg/migrate $! n2 && $krg/krgps --no-headers -o node -p $!
    $krg/krgkill $!; $krg/krgadm --help; echo $?`,
  );
  // n2 may be briefly suspected of failure when the test machine is busy.
  expect(done.stdout).toMatch(/^NAME .*\nn1 +online .*\nn2 +(online|suspect) .*\nn1 sleep\nn2\n127\n$/);
  expect(done.stderr).toBe('krgadm: node: command not found\n');
});

test("describes each node's hardware and system in krgadm nodes status --long", async () => {
  const output = await eventually(
    async () => (await shell('krgadm nodes status --long')).stdout,
    (text) => /^n1 +processor/m.test(text) && /^n2 +processor/m.test(text),
    60_000,
  );
  for (const node of ['n1', 'n2']) expect(output).toMatch(new RegExp(`^${node} +system +.*Linux \\d`, 'm'));
});

test('names an unresponsive node on stderr instead of hanging', async () => {
  await lab.kill('n2');
  const output = await shell('krgps --no-headers -o node -p 65601');
  expect(output).toMatchObject({
    code: 0,
    stdout: 'n1\n',
    stderr: 'krgps: node n2 did not answer; its processes are not listed\n',
  });
});

test('reports an error when the agent dies before replying to a command', async () => {
  // krgwait sends its request right after connecting, so the script waits for the socket, for one more
  // second, and until krgwait has nothing left to do.
  const done = await shell(
    `sleep 60 & krgwait $! & waiting=$!; until ls -l /proc/$waiting/fd | grep -q socket:; do sleep 0.1; done; sleep 1
    until grep -q '^State:.S' /proc/$waiting/status; do sleep 0.1; done
    kill -9 $(pgrep -f '^krgd '); wait $waiting; echo $?`,
  );
  expect(done).toMatchObject({
    stdout: '1\n',
    stderr: 'krgwait: lost the connection to the agent before it replied; check krgadm log for the outcome\n',
  });
});
