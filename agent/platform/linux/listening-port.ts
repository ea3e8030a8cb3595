// Finds out whether a TCP port of this machine is taken, and by which program. Used by `krgadm init`, `join`
// and `doctor`, never by the running agent.
import { spawnSync } from 'node:child_process';
import { createServer } from 'node:net';

const SS_TIMEOUT_MS = 2000;

/** Returns whether another socket would prevent a server from listening on the address and port. */
export function isPortTaken(address: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code === 'EADDRINUSE'));
    server.listen(port, address, () => server.close(() => resolve(false)));
  });
}

/** Returns the listening program as `NAME (PID N)`, or undefined if ss(8) does not show it to this user. */
export function findListeningProgram(port: number): string | undefined {
  const { stdout } = spawnSync('ss', ['-Hltnp', `sport = :${port}`], {
    encoding: 'utf8',
    timeout: SS_TIMEOUT_MS,
  });
  const [, name, pid] = /\("([^"]*)",pid=(\d+)/.exec(stdout ?? '') ?? [];
  return name === undefined ? undefined : `${name} (PID ${pid})`;
}
