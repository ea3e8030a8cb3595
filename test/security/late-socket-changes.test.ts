// Security tests for changes to a frozen tree's Unix sockets between the preflight and the dump. The freeze stops
// neither a socket's peer nor the owner of its directory, so these users must not be able to add a file to the
// images, or to make the restore rename files.
import { existsSync } from 'node:fs';
import { whilePaused } from '../helpers/failpoints';
import type { Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { killFixture, startFixture } from '../helpers/refusals';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
}, 180_000);

const python = (code: string): string[] => ['/usr/bin/python3', '-c', `import os, signal, socket\n${code}`];
const WAIT = `print('ready', os.getpid(), flush=True); signal.pause()`;

/** Checkpoints the process, and runs `change` after the check of the frozen tree. Returns the command's stderr. */
async function checkpointDuring(pid: number, change: () => Promise<unknown>): Promise<string> {
  const run = await whilePaused(lab, 'n1', 'source-frozen', async () => {
    const command = lab.spawn('n1', ['checkpoint', String(pid)]);
    const marker = `/proc/${lab.initPid('n1')}/root/run/krg/failpoints/source-frozen.reached`;
    await eventually(() => Promise.resolve(existsSync(marker)), Boolean);
    await change();
    return { command };
  });
  return (await run.command.result()).stderr;
}

test("refuses a descriptor that a socket's peer sends after the preflight", async () => {
  const address = String.raw`'\0late-descriptor'`;
  const peer = lab.spawn(
    'n1',
    python(`listener = socket.socket(socket.AF_UNIX); listener.bind(${address}); listener.listen()
print('listening', flush=True); connection, _ = listener.accept(); input()
socket.send_fds(connection, [b'x'], [os.open('/etc/passwd', os.O_RDONLY)]); print('sent', flush=True); input()`),
  );
  await peer.waitForOutput(/listening/);
  const fixture = await startFixture(
    lab,
    python(`s = socket.socket(socket.AF_UNIX); s.connect(${address}); ${WAIT}`),
  );
  const stderr = await checkpointDuring(
    fixture.pid,
    () => (peer.stdin.write('\n'), peer.waitForOutput(/sent/)),
  );
  peer.stdin.end('\n');
  await killFixture(lab, fixture);
  // A retry finds the descriptor in the preflight.
  expect(stderr).toMatch(/\[(descriptors-just-arrived|socket-queue-not-empty)\]/);
}, 60_000);

test('refuses a listener whose file is deleted after the preflight', async () => {
  const directory = await lab.output('n1', ['mktemp', '-u']);
  const fixture = await startFixture(
    lab,
    python(`import time; time.sleep(0.1); os.mkdir('${directory}', 0o700) # only a newer directory is the tree's own
s = socket.socket(socket.AF_UNIX); s.bind('${directory}/s'); s.listen(); ${WAIT}`),
  );
  const stderr = await checkpointDuring(fixture.pid, () => lab.output('n1', ['rm', '-r', directory]));
  await killFixture(lab, fixture);
  expect(stderr).toContain('[socket-file-deleted]');
}, 60_000);
