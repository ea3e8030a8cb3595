// Tests that no other user can use a Unix socket to take part in a dump or a restore.
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startAsUser } from '../helpers/attacker';
import { whilePaused } from '../helpers/failpoints';
import type { Lab } from '../helpers/lab';
import { killFixture, startFixture } from '../helpers/refusals';
import { scratchDirectory } from '../helpers/scratch';
import { sharedLab } from '../helpers/shared-lab';
import { eventually } from '../helpers/migration';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
}, 180_000);
afterAll(() => lab.stop());

// Security tests for CRIU's own sockets: the one for the parasite code of a dump, and those for the descriptors
// of a restore. The sockets are abstract, so every user can reach them.
describe("CRIU's sockets", () => {
  // Prints the number of descriptors that CRIU sends to a peer that connects during a dump.
  const INTRUDER = `
import re, socket
print("ready", flush=True)
peer = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
while True:
    found = re.search(r"@(/crtools-pr-\\S+)", open("/proc/net/unix").read())
    if found and peer.connect_ex(chr(0) + found[1]) == 0: break
print("received", len(socket.recv_fds(peer, 100, 10)[1]))`;

  const scratch = scratchDirectory();

  afterEach(() => lab.output('n1', ['sh', '-c', 'rm -f /run/krg/failpoints/criu-*']));

  afterAll(() => scratch.remove());

  /** Preloads a library from test/fixtures into the dumps or restores on n1. */
  async function preload(fixture: string, step: 'dump' | 'restore'): Promise<void> {
    const [library, wrapper] = [join(scratch.path, `${fixture}.so`), join(scratch.path, 'criu')];
    execFileSync('gcc', ['-shared', '-fPIC', '-o', library, join(__dirname, `../fixtures/${fixture}.c`)]);
    const criu = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
    writeFileSync(wrapper, `#!/bin/sh\nLD_PRELOAD="${library} $LD_PRELOAD" exec ${criu} "$@"\n`, {
      mode: 0o755,
    });
    // The agent creates this directory when it prestarts CRIU, which the failpoint prevents.
    await lab.output('n1', ['mkdir', '-pm', '700', '/run/krg/images']);
    await lab.output('n1', ['tee', `/run/krg/failpoints/criu-${step}`], {
      stdin: `KRG_CRIU_COMMAND=${wrapper}`,
    });
  }

  test("another user cannot answer CRIU in place of root's process", async () => {
    await preload('await-intruder', 'dump');
    const rootProgram = lab.spawn('n1', ['krgrun', 'sh', '-c', 'sleep 1000 & echo $$; wait']);
    const [, pid = ''] = await rootProgram.waitForOutput(/^(\d+)$/m);
    const intruder = startAsUser(lab, 'n1', `exec python3 -c '${INTRUDER}'`);
    await intruder.waitForOutput(/ready/);
    const checkpoint = lab.exec('n1', ['checkpoint', '--kill', pid]);
    expect((await intruder.result()).stdout).toContain('received 0');
    expect(await checkpoint).toMatchObject({ code: 0, stderr: '' });
    await rootProgram.result();
  });

  test("an intruder's descriptors do not reach root's restored program", async () => {
    const script = '{ echo $$; read -r line; echo "read $line"; } | cat';
    const rootProgram = lab.spawn('n1', ['krgrun', 'sh', '-c', script]);
    const [, pid = ''] = await rootProgram.waitForOutput(/^(\d+)$/m);
    await lab.output('n1', ['migrate', pid, 'n2']);
    await preload('inject-descriptors', 'restore');
    await lab.output('n1', ['migrate', pid, 'n1']);
    rootProgram.stdin.end('genuine\n');
    expect((await rootProgram.result()).stdout).toContain('read genuine');
  });
});

// Security tests for changes to a frozen tree's Unix sockets between the preflight and the dump. The freeze stops
// neither a socket's peer nor the owner of its directory, so these users must not be able to add a file to the
// images, or to make the restore rename files.
describe("a frozen tree's sockets", () => {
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
});
