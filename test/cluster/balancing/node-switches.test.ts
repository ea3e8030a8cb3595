// Tests the per-node switches of `mosctl` and `krgadm node`, which restrict migration: stay (no process
// leaves the node automatically), lstay (the same for the node's own processes), block (no guest arrives) and
// quiet (the node does not report its load). Also checks that a switch survives a reboot.
import { eventually, locateProcess } from '../../helpers/migration';
import { startLab, type Lab } from '../../helpers/lab';
import { refusalTranscript } from '../../helpers/refusal-matchers';
import { waitUntilConnected } from '../../helpers/node-client';

let lab: Lab;
beforeAll(async () => {
  lab = await startLab({ nodes: 2, cpus: '0,1', balance: true });
});
afterEach(() =>
  lab.exec('n1', ['krgadm', 'scheduler', 'set', 'stay=off', 'lstay=off', 'block=off', 'quiet=off']),
);
afterAll(() => lab.stop(), 60_000);

const run = async (node: string, script: string): Promise<string> => {
  const { stdout, stderr, code } = await lab.exec(node, ['bash', '-c', script]);
  return `${stdout}${stderr}[${code}]`;
};
const start = async (node: string, command: string): Promise<number> =>
  Number(
    (await lab.exec(node, ['bash', '-c', `setsid ${command} </dev/null >/dev/null 2>&1 & echo $!`])).stdout,
  );
const stateOf = async (node: string): Promise<string | undefined> =>
  (await run('n1', 'krgadm nodes -l'))
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .find(([, name]) => name === node)?.[3];

test('stops automatic migration with stay, explains that in krgadm why, and resumes with nostay', async () => {
  expect(await run('n2', 'mosctl stay n1')).toBe('[0]');
  // Poll, because a node may be briefly suspected of failure when the test machine is busy.
  await eventually(
    () => run('n2', 'krgadm node status 1'),
    (text) => text === 'n1 is online\nstay is on: no process migrates off the node automatically\n[0]',
  );
  const loops = [
    await start('n1', "krgrun awk 'BEGIN { while (1) n++ }'"),
    await start('n1', "krgrun awk 'BEGIN { while (1) n++ }'"),
  ];
  const nodes = (): Promise<string[]> => Promise.all(loops.map((pid) => locateProcess(lab, pid)));
  const explanation = await eventually(
    () => run('n2', `krgadm why ${loops[0]}`),
    (text) => text.includes('pins all'),
  );
  expect(explanation).toContain(
    'n1 pins all processes (stay): run `krgadm node nostay n1`, or migrate the process manually.',
  );
  expect(await nodes()).toEqual(['n1', 'n1']);
  expect(await run('n1', 'mosctl nostay')).toBe('[0]');
  // A loop migrates only after it has used enough CPU time.
  await eventually(nodes, (found) => found.includes('n2'), 60_000);
  await run('n1', `kill -9 ${loops.join(' ')}`);
  // The next test counts the remote processes.
  await eventually(nodes, (found) => found.every((node) => node === ''));
});

test('brings remote processes home with bring, and sends guests away with expel, whose block survives a reboot', async () => {
  const pid = await start('n1', 'sleep 1000');
  // Wait for the exec, because the output below shows the name that the process has when it migrates.
  await eventually(
    () => run('n1', `cat /proc/${pid}/comm`),
    (name) => name === 'sleep\n[0]',
  );
  expect(await run('n1', `migrate ${pid} n2 && mosctl bring; krgadm node status`)).toBe(
    `1/1 ${pid} (sleep) migrated to n1\nn1 has no remote processes: 1 process returned\nn1 is online\nlstay is on: local processes do not migrate off the node automatically; guests still do\n[0]`,
  );
  expect(await run('n1', `migrate ${pid} n2 && mosctl expel n2`)).toBe(
    `1/1 ${pid} (sleep) migrated to n1\nn2 has no guests: 1 process migrated\n[0]`,
  );
  await lab.kill('n2');
  await lab.boot('n2');
  await waitUntilConnected(lab, ['n1', 'n2']);
  await eventually(
    () => stateOf('n2'),
    (state) => state === 'blocked',
  );
  const remedy = 'krgadm node noblock n2';
  expect(await run('n1', `migrate ${pid} n2`)).toMatch(
    refusalTranscript('migrate', 'target-blocked', 'n2', remedy),
  );
  expect(await run('n1', 'krgrun --node n2 true')).toMatch(
    refusalTranscript('krgrun', 'target-blocked', 'n2', remedy),
  );
  expect(await run('n1', `mosctl noblock n2 && migrate ${pid} n2; kill -9 ${pid}`)).toBe('[0]');
});

test('keeps a quiet node online but hides its load from other nodes', async () => {
  expect(await run('n2', 'mosctl quiet')).toBe('[0]');
  await eventually(
    () => stateOf('n2'),
    (state) => state === 'quiet',
  );
  await eventually(
    () => run('n1', 'mosctl isup n2; mosctl getload n2'),
    (text) =>
      text.startsWith('yes\n') && refusalTranscript('mosctl', 'node-load-hidden', 'n2').test(text.slice(4)),
  );
  expect(await run('n2', 'mosctl getload')).toMatch(/^\d+\.\d\d\n\[0\]$/);
  expect(await run('n1', 'mosctl noquiet n2')).toBe('[0]');
  await eventually(
    () => stateOf('n2'),
    (state) => state === 'online',
  );
});
