// Finds out whether a TCP port of this machine is taken, and by which program. Used by `krgadm init`, `join`
// and `doctor`, never by the running agent.
import { spawnSync } from 'node:child_process';
import { createServer } from 'node:net';

const SS_TIMEOUT_MS = 2000;

/**
 * Returns whether another socket would prevent an agent from listening on the address and port. A
 * krg-dispatch whose agent has exited does not count, because the next agent takes the port over.
 */
export async function isPortTaken(address: string, port: number): Promise<boolean> {
  if (!(await isBound(address, port))) return false;
  const [first, ...others] = listListeners(port); // with an agent, krg-dispatch has two processes
  return first?.name !== 'krg-dispatch' || others.length > 0;
}

function isBound(address: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code === 'EADDRINUSE'));
    server.listen(port, address, () => server.close(() => resolve(false)));
  });
}

/** Returns the listening program as `NAME (PID N)`, or undefined if ss(8) does not show it to this user. */
export function findListeningProgram(port: number): string | undefined {
  const [first] = listListeners(port);
  return first === undefined ? undefined : `${first.name} (PID ${first.pid})`;
}

function listListeners(port: number): { readonly name: string; readonly pid: string }[] {
  const { stdout } = spawnSync('ss', ['-Hltnp', `sport = :${port}`], {
    encoding: 'utf8',
    timeout: SS_TIMEOUT_MS,
  });
  const matches = [...(stdout ?? '').matchAll(/\("([^"]*)",pid=(\d+)/g)];
  return [...new Map(matches.map(([, name = '', pid = '']) => [pid, { name, pid }])).values()];
}
