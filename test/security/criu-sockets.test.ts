// Security tests for CRIU's own sockets: the one for the parasite code of a dump, and those for the descriptors
// of a restore. The sockets are abstract, so every user can reach them.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { scratchDirectory } from '../helpers/scratch';
import { sharedLab } from '../helpers/shared-lab';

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
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterEach(() => lab.output('n1', ['sh', '-c', 'rm -f /run/krg/failpoints/criu-*']));

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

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
