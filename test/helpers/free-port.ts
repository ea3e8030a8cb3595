// Chooses TCP ports for servers that cannot bind port 0, such as a program that takes its port as an argument.
// Test files run concurrently, so a port that is merely unused now can be taken before the server binds it.
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type ListenOptions, type Server } from 'node:net';

const [MIN_PORT, MAX_PORT] = [10_000, 65_535]; // the lower ports belong to services, krg's default included
const MAX_ATTEMPTS = 1000;

/** Resolves to a listening server, or to undefined if the address is in use. */
async function tryListen(options: ListenOptions): Promise<Server | undefined> {
  const server = createServer().listen(options);
  try {
    await once(server, 'listening');
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return undefined;
    throw error;
  }
}

async function isUnused(port: number): Promise<boolean> {
  const probe = await tryListen({ port });
  if (probe !== undefined) await once(probe.close(), 'close');
  return probe !== undefined;
}

/** Returns the lowest and highest port that the kernel assigns to connections and to `bind` with port 0. */
export function ephemeralRange(): [number, number] {
  const [low, high] = readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').split(/\s+/);
  return [Number(low), Number(high)];
}

/**
 * Reserves an even port and its successor until this process exits. The lock is an abstract Unix socket, which
 * has the same scope as the port: the network namespace.
 *
 * @returns false if another caller has reserved the ports, or if either port is in use
 */
export async function reservePorts(port: number): Promise<boolean> {
  const lock = await tryListen({ path: `\0krg-test-port-${port}` });
  lock?.unref();
  return lock !== undefined && (await isUnused(port)) && (await isUnused(port + 1));
}

/**
 * Returns a TCP port that neither the kernel nor another test will use. The next port is reserved too, because an
 * agent accepts join requests there. The port is ephemeral only if the machine has almost no other ports.
 */
export async function freePort(): Promise<number> {
  const [low, high] = ephemeralRange();
  for (let attempt = 0; attempt < 2 * MAX_ATTEMPTS; attempt++) {
    const port = randomInt(MIN_PORT, MAX_PORT) & ~1;
    const isEphemeral = port + 1 >= low && port <= high;
    if ((!isEphemeral || attempt >= MAX_ATTEMPTS) && (await reservePorts(port))) return port;
  }
  throw new Error(`no free TCP port between ${MIN_PORT} and ${MAX_PORT}`);
}
