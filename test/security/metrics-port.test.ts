// Tests that a client of the metrics port, which has no authentication, cannot keep the agent busy. Needs no lab.
import { connect } from 'node:net';
import { serveMetrics } from '../../agent/api/services/metrics-server';
import { freePort } from '../helpers/free-port';

const ADDRESS = '127.0.0.1';

test.each([
  ['Host: x', 1],
  ['Accept: x', 1],
  ['Host: x\r\nExpect: x', 0],
])('answers at most one of many pipelined requests with %j', async (header, collections) => {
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
  let received = '';
  client.on('data', (chunk) => (received += String(chunk)));
  client.end(`GET /metrics HTTP/1.1\r\n${header}\r\n\r\n`.repeat(1000));
  await new Promise((resolve) => client.once('close', resolve));
  stop();
  expect(frozenCount).toHaveBeenCalledTimes(collections);
  expect(received.split('HTTP/1.1').length).toBeLessThanOrEqual(2);
});
