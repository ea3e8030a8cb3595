// Tests that a client of the metrics port, which has no authentication, cannot keep the agent busy. Needs no lab.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { serveMetrics } from '../../agent/api/services/metrics-server';

const ADDRESS = '127.0.0.1';

async function freePort(): Promise<number> {
  const server = createServer().listen(0, ADDRESS);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

test('collects the metrics once for a connection with many pipelined requests', async () => {
  const port = await freePort();
  const agent = {
    ...{ config: { metrics: { address: ADDRESS, port } }, migrationMetrics: { metrics: [] } },
    ...{ peers: { self: { id: 1 } }, bandwidth: { sentBytes: 0 }, guests: { all: () => [] } },
    remoteTrees: { foreignFrames: 0, all: () => [] },
    identity: { certificate: { validTo: '2100-01-01' }, authorityExpiresMs: 0 },
  };
  const frozenCount = jest.fn(() => 0);
  const stop = serveMetrics(agent as never, { nodes: () => [], frozenCount });
  await new Promise(setImmediate);
  const client = connect(port, ADDRESS).on('error', () => undefined);
  client.resume().end('GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(1000));
  await new Promise((resolve) => client.once('close', resolve));
  stop();
  expect(frozenCount).toHaveBeenCalledTimes(1);
});
