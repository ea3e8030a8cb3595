// The local socket of a rootless agent. The socket lies in a directory with mode 0700, so every client is the
// agent's own user or root. The agent therefore needs no peer credentials, and does without krg-listener
// (socket-listener.ts), which a machine without a compiler does not have.
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import type { Logger } from '../daemon/log';
import { uncheckedCaller } from './peer-credentials';
import type { SocketService } from './socket-listener';

const MAX_PATH_BYTES = 107; // the size of sun_path; Node.js would silently truncate a longer path

/**
 * Listens on `path`, and serves each connection as the agent's own user, with an unknown PID. Replaces a
 * stale socket, so the caller must hold the instance lock.
 *
 * @throws if the socket cannot be created
 */
export async function listenPrivately(
  path: string,
  service: Pick<SocketService, 'serve' | 'refuse'>,
  log: Logger,
): Promise<Server> {
  if (Buffer.byteLength(path) > MAX_PATH_BYTES)
    throw new Error(
      `the socket path ${path} is longer than ${MAX_PATH_BYTES} bytes. Set XDG_RUNTIME_DIR to a shorter directory.`,
    );
  const owner = { uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0, pid: 0 };
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()); // the client has gone away
    service.serve(socket, uncheckedCaller(owner));
  });
  rmSync(path, { force: true });
  await once(server.listen(path), 'listening');
  return server.on('error', (error) =>
    log.error({ error: String(error) }, 'cannot accept a local connection'),
  );
}
