// Tests that a process cannot block the agent by closing a lingering socket while the agent inspects the
// descriptor in /proc. The agent then makes the last close of the socket. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

jest.setTimeout(120_000);

// Stands in for the agent, and reads a descriptor's fdinfo again and again. After a byte on stdin, exits as soon
// as a read has finished.
const READER = `const [root, pid, thread] = process.argv.slice(1);
const entries = require(root + '/dist/agent/platform/linux/proc/exec-locked-entries');
require(root + '/dist/agent/platform/native/linger-breaker').startLingerBreaker(root + '/native/build');
entries.loadProcReader(root + '/native/build', () => {});
const read = thread === 'krg-proc-reader'
  ? () => entries.readLockedFile(Number(pid), 'fdinfo/100')
  : () => require('fs/promises').readFile('/proc/' + pid + '/fdinfo/100').catch(() => {});
let isDone = false;
process.stdin.once('data', () => (isDone = true)).on('end', () => process.exit(1));
(async () => {
  while (!isDone) await read(), await new Promise(setImmediate);
  process.exit(0);
})();`;

// Repeats the race until it has won, usually within a second. On an overloaded machine the two programs rarely run
// at the same time, so the attacker gives up after 20 s. The attacker's own close returns before the alarm only if
// the reader holds the socket.
const ATTACK = `import os, signal, socket, struct, sys, time
listener = socket.create_server(('127.0.0.1', 0))
listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
signal.signal(signal.SIGALRM, lambda *_: None)
deadline = time.monotonic() + 20
while time.monotonic() < deadline:
    with socket.create_connection(listener.getsockname()) as full:
        peer, _ = listener.accept()
        full.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 3600))
        full.send(bytes(16384), socket.MSG_DONTWAIT)
        os.dup2(full.fileno(), 100)
    time.sleep(0.0001)
    began = time.monotonic()
    signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
    os.close(100)
    signal.setitimer(signal.ITIMER_REAL, 0)
    if time.monotonic() - began < 0.0002: break
    peer.close()
else: print('not tested: the race was never won, for lack of a second free CPU', file=sys.stderr)
print('done', flush=True)
sys.stdin.read()`;

test.each(['krg-proc-reader', 'the thread pool'])(
  'continues after %s has made the last close of a lingering socket',
  async (thread) => {
    const stdio: ['pipe', 'pipe', 'inherit'] = ['pipe', 'pipe', 'inherit'];
    const attacker = spawn('python3', ['-c', ATTACK], { stdio });
    const args = ['-e', READER, join(__dirname, '../..'), String(attacker.pid), thread];
    const reader = spawn(process.execPath, args, { stdio });
    try {
      await once(attacker.stdout, 'data', { signal: AbortSignal.timeout(80_000) });
      reader.stdin.write('\n');
      expect(await once(reader, 'exit', { signal: AbortSignal.timeout(30_000) })).toEqual([0, null]);
    } finally {
      for (const child of [attacker, reader]) child.kill('SIGKILL');
    }
  },
);
