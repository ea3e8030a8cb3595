// Tests that a lingering socket, which a user passes over a Unix connection, cannot block the agent's main thread.
// The connections here accept descriptors, as all connections do before Linux 6.16. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(120_000);

// Stands in for the agent. After a byte on stdin, answers or closes each connection.
const SERVER = `const [root, path, action] = process.argv.slice(1);
require(root + '/dist/agent/platform/native/linger-breaker').startLingerBreaker(root + '/native/build');
const server = require('net').createServer({ pauseOnConnect: true }, (peer) => {
  process.stdin.once('data', () => {
    if (action === 'reads') return peer.pipe(peer);
    peer.destroy();
    server.close(() => process.exit(0));
  });
});
process.stdin.on('end', () => process.exit(1));
server.listen(path, () => console.log('ready'));`;

// Passes 50 sockets that linger for an hour, while the server is paused, so that the server makes the last close.
const ATTACK = `import socket, struct, sys
listener = socket.create_server(('127.0.0.1', 0), backlog=100)
listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
agent = socket.socket(socket.AF_UNIX); agent.connect(sys.argv[1])
for _ in range(50):
    with socket.create_connection(listener.getsockname()) as full:
        full.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 3600))
        full.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        full.send(bytes(1 << 20), socket.MSG_DONTWAIT)
        socket.send_fds(agent, [b'x'], [full.fileno()])
print(end='sent', flush=True)
if sys.argv[2] == 'reads': print(end=str(len(agent.recv(50, socket.MSG_WAITALL))), flush=True)
sys.stdin.read()`;

test.each(['reads', 'closes'])(
  'continues after it %s a connection with lingering sockets',
  async (action) => {
    const scratch = scratchDirectory();
    const path = join(scratch.path, 'socket');
    const stdio: ['pipe', 'pipe', 'inherit'] = ['pipe', 'pipe', 'inherit'];
    const signal = AbortSignal.timeout(100_000);
    const server = spawn(process.execPath, ['-e', SERVER, join(__dirname, '../..'), path, action], { stdio });
    await once(server.stdout, 'data', { signal });
    const attacker = spawn('python3', ['-c', ATTACK, path, action], { stdio });
    try {
      await once(attacker.stdout, 'data', { signal });
      server.stdin.write('\n');
      if (action === 'reads') expect(String(await once(attacker.stdout, 'data', { signal }))).toBe('50');
      else expect(await once(server, 'exit', { signal })).toEqual([0, null]);
    } finally {
      for (const child of [attacker, server]) child.kill('SIGKILL');
      scratch.remove();
    }
  },
);
