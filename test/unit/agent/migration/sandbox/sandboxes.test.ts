// Tests that a sandbox leaves no record of its network proxy behind, even if the sandbox ends while the proxy starts,
// and that only its home node can end a sandbox.
import { EventEmitter } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import * as endpoint from '../../../../../agent/migration/sandbox/endpoint';
import { Sandboxes } from '../../../../../agent/migration/sandbox/sandboxes';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/migration/sandbox/endpoint');
jest.mock('../../../../../agent/migration/sandbox/holder');

class Link extends EventEmitter {
  closed = false;

  close(): void {
    this.closed = true;
    this.emit('close');
  }
}

test.each([
  ['first', 1],
  ['second', 2],
])('keeps no record if the sandbox ends during the %s start of its proxy', async (_, fatalStart) => {
  const scratch = scratchDirectory();
  const [homefs, proxies] = [new Link(), [] as Link[]];
  jest.mocked(endpoint.startEndpoint).mockImplementation((_context, kind) => {
    const link = kind === 'homefs-remote' ? homefs : new Link();
    if (link !== homefs && proxies.push(link) === fatalStart) homefs.close();
    const payload = encodeControl('SandboxReady', { holderPid: 7, holderStartTicks: 1, proxyPid: 8 });
    return Promise.resolve({ link, payload } as never);
  });
  const context = {
    config: { paths: { state: scratch.path } },
    dialingHelpers: { add: jest.fn() },
    guestNamespace: {},
    journal: { add: jest.fn() },
    nativeSockets: { address: () => 'socket' },
  };
  const sandboxes = new Sandboxes(context as never, () => false);
  Object.assign(sandboxes, { tunError: undefined });
  const node = { id: 1, name: 'n1', address: '127.0.0.1', port: 1 };
  const files = { token: '00'.repeat(32), hostName: 'n1', confined: false, hasNetwork: true, addresses: [] };
  try {
    for (let start = 1; start <= fatalStart; start++) {
      for (const proxy of proxies) proxy.closed = true;
      await sandboxes.open({ from: node, to: node }, files as never, 'root', []);
    }
    expect([proxies.length, readdirSync(join(scratch.path, 'proxies'))]).toEqual([fatalStart, []]);
  } finally {
    scratch.remove();
  }
});

test('ends a sandbox only at the request of the node that serves the sandbox', async () => {
  const scratch = scratchDirectory();
  const sandboxes = new Sandboxes({ config: { paths: { state: scratch.path } } } as never, () => false);
  scratch.remove();
  const link = new Link();
  sandboxes['sandboxes'].set('id', Promise.resolve({ record: { home: 1 }, link } as never));
  jest.mocked(endpoint.stopEndpoint).mockClear();
  await sandboxes.end('id', 3);
  expect(endpoint.stopEndpoint).not.toHaveBeenCalled();
  await sandboxes.end('id', 1);
  expect(endpoint.stopEndpoint).toHaveBeenCalledWith(link, true);
});
