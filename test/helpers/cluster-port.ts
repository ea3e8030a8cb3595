// The node's one TCP port, for tests that run krg-homefs or krg-netproxy without an agent: a real
// krg-dispatch on 127.0.0.1, and the client side of its preamble (native/transport/connections/preamble.h).
import { spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { freePort } from './free-port';

// Strip a trailing /dist, because the benchmarks load the compiled copy of this file from dist/.
export const NATIVE_DIRECTORY = join(join(__dirname, '../..').replace(/\/dist$/, ''), 'native/build');
export const PREAMBLE_BYTES = 20;
// krg-dispatch is PID 1 of a PID namespace, so that its router does not outlive the test process.
const RUN_AND_CLEAN_UP = 'unshare --pid --fork "$0" "$@"; rm -r "$1"';

export interface ClusterPort {
  readonly port: number;
  /** The directory in which an endpoint registers with this port. */
  readonly endpoints: string;
}

async function start(): Promise<ClusterPort> {
  const [directory, port] = [mkdtempSync(join(tmpdir(), 'krg-endpoints-')), await freePort()];
  const command = [join(NATIVE_DIRECTORY, 'krg-dispatch'), directory, '127.0.0.1', String(port)];
  const child = spawn('sh', ['-c', RUN_AND_CLEAN_UP, ...command], {
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  });
  await once(child, 'message', { signal: AbortSignal.timeout(30_000) });
  child.unref();
  child.channel?.unref();
  return { port, endpoints: directory };
}

let shared: Promise<ClusterPort> | undefined;

/** Returns the port that all endpoints of this test file share. The port closes when the process exits. */
export const clusterPort = (): Promise<ClusterPort> => (shared ??= start());

/** Returns the bytes that start a connection to the endpoint with this service name and token. */
export function preambleFor(service: string, token: Buffer): Buffer {
  const id = createHmac('sha256', token).update(service).digest();
  return Buffer.concat([Buffer.from('KRG1'), id], PREAMBLE_BYTES);
}

/** Connects to the endpoint of `token`, and authenticates with the pre-shared key `key`. */
export async function dialEndpoint(
  port: number,
  service: string,
  token: Buffer,
  key = token,
): Promise<TLSSocket> {
  const plain = connect(port, '127.0.0.1').setNoDelay(true);
  await once(plain, 'connect');
  await new Promise((resolve) => plain.write(preambleFor(service, token), resolve));
  const socket = connectTls({
    socket: plain,
    minVersion: 'TLSv1.3',
    pskCallback: () => ({ psk: key, identity: 'krg' }),
    checkServerIdentity: () => undefined,
  });
  await once(socket, 'secureConnect');
  return socket;
}
