// Tests that the agent identifies callers without a pidfd, as it must before Linux 6.5. A library in each node's
// /etc/ld.so.preload simulates such a kernel.
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { scratchDirectory } from '../helpers/migration';
import { compileWithNative } from '../helpers/native-fixture';
import { waitUntilConnected } from '../helpers/node-client';
import { replyAfter, REUSE_BEFORE_ACCEPT } from '../helpers/reused-caller-pid';
import type { TestProcess } from '../helpers/running';

const TIMEOUT_MS = 120_000;
jest.setTimeout(3 * TIMEOUT_MS);

const NODES = ['n1', 'n2'];
let lab: Lab;

const asRoot = (node: string, script: string): Promise<string> =>
  lab.output(node, ['bash', '-ec', script], { timeoutMs: TIMEOUT_MS });
const start = (argv: string[]): TestProcess =>
  lab.spawn('n1', [...setprivFor(ATTACKER), ...argv], { cwd: '/' });

async function restartAgents(): Promise<void> {
  for (const node of NODES)
    await asRoot(
      node,
      `pid=$(pgrep -of '^krgd --config'); kill -STOP $pid; rm -f /run/krg/ready; kill -KILL $pid
      until grep -qs n1 /run/krg/ready && grep -qs n2 /run/krg/ready; do sleep 0.2; done`,
    );
  await waitUntilConnected(lab, NODES);
}

beforeAll(async () => {
  lab = await startLab({ disks: 'own', scratch: 'everywhere' });
  const scratch = scratchDirectory();
  const library = compileWithNative(scratch.path, 'old-socket-options', [], ['-shared', '-fPIC']);
  for (const node of NODES)
    await asRoot(node, `install ${library} /usr/lib/old.so; echo /usr/lib/old.so >/etc/ld.so.preload`);
  scratch.remove();
  await restartAgents();
});

test('refuses a confined caller whose PID an unconfined process has taken before the accept', async () => {
  const reply = await replyAfter(lab, REUSE_BEFORE_ACCEPT);
  expect(reply).toContain('the process that opened the connection has exited');
});

test.each([
  ['a guest, whose socket is in the network namespace of its sandbox', 'krgrun --node n2 krgadm nodes'],
  ['krg-procfs, whose broker passes its connection on', 'cat /run/krg/proc/$$/cmdline; : n2'],
])('identifies %s', async (_, command) => {
  const run = start(['sh', '-ec', command]);
  expect(await run.result(TIMEOUT_MS)).toMatchObject({ code: 0, stdout: expect.stringContaining('n2') });
});
