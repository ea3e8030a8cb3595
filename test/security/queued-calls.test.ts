// Tests that a call is authorized in the same turn of the event loop in which its handler runs. A caller can
// delay its own calls in the agent's fair queue until a migration has changed the roles of the nodes. Also
// tests that the scans which a node has abandoned do not pile up.
import { status } from '@grpc/grpc-js';
import { createAuthority, issueNodeCertificate } from '../../agent/cluster/rpc/certificates';
import type { TlsFiles } from '../../agent/cluster/rpc/peer-client';
import { callPath } from '../../proto/protocol-versions';
import { eventually } from '../helpers/eventually';
import { callUnary, methodsOf, openSession, serveStubAgent } from '../helpers/peer-server';
import { freePort } from '../helpers/free-port';

const SOURCE = 3;
const PID = (SOURCE << 16) + 100;
const authority = createAuthority('test', new Date());

async function tlsOf(nodeId: number): Promise<TlsFiles> {
  const node = { nodeId, nodeName: `n${nodeId}`, address: '127.0.0.1' };
  const { certPem, keyPem } = await issueNodeCertificate(await authority, node, new Date());
  return { ca: Buffer.from((await authority).certPem), cert: Buffer.from(certPem), key: Buffer.from(keyPem) };
}

test("takes no manifest from a node for another node's migration that starts while the call is queued", async () => {
  let incoming: { readonly source: number } | undefined;
  const arrived = jest.fn();
  const parts = {
    incomingMigrations: { expected: () => incoming, arrived },
    remoteTrees: { liveNodeOf: () => undefined },
    // Stands for the Prepare call of the home node, which the agent serves between two calls of the queue.
    requests: { localLog: () => ((incoming = { source: SOURCE }), {}) },
  };
  const port = await freePort();
  const server = await serveStubAgent(port, await tlsOf(1), parts, () => undefined);
  const session = openSession(port, await tlsOf(2));
  const call = (method: string, request: object): ReturnType<typeof callUnary> =>
    callUnary(
      session,
      callPath('krg.Peer', method),
      methodsOf('Peer')[method]?.requestSerialize(request) as Buffer,
    );
  try {
    const [, forged] = await Promise.all([call('Log', {}), call('FinishTransfer', { pid: PID })]);
    expect(arrived).not.toHaveBeenCalled();
    expect(forged.status).toBe(status.PERMISSION_DENIED);
  } finally {
    session.destroy();
    server.close();
  }
});

test('runs only a few scans of a node at once, and drops the canceled ones that are waiting', async () => {
  const scans = Promise.withResolvers<[]>();
  const list = jest.fn(() => scans.promise);
  const localLog = jest.fn(() => ({}));
  const port = await freePort();
  const server = await serveStubAgent(
    port,
    await tlsOf(1),
    { requests: { localLog, localProcesses: list } },
    () => undefined,
  );
  const [first, second] = [openSession(port, await tlsOf(2)), openSession(port, await tlsOf(2))];
  const call = (session: typeof first, method: string): Promise<unknown> =>
    callUnary(session, callPath('krg.Peer', method), Buffer.alloc(0)).catch(() => undefined);
  try {
    for (let count = 0; count < 20; count++) void call(first, 'ListProcesses');
    await call(first, 'Log'); // handled after the listings
    await eventually(
      () => Promise.resolve(list.mock.calls.length),
      (count) => count >= 4,
    );
    expect(list).toHaveBeenCalledTimes(4);
    await new Promise((resolve) => first.once('close', resolve).destroy());
    await call(second, 'Log');
    scans.resolve([]);
    await call(second, 'ListProcesses');
    expect(list).toHaveBeenCalledTimes(5);
  } finally {
    first.destroy();
    second.destroy();
    server.close();
  }
});
