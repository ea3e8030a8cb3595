// Tests how krgview's server finds the UID behind a loopback connection in the kernel's /proc/net/tcp tables.
import { connectionOwner, connectionKey, readOwners } from '../../../../web/server/connection-owner';

const TABLE_HEADER =
  '  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode';
const line = (local: string, remote: string, state: string, uid: number): string =>
  `   0: ${local} ${remote} ${state} 00000000:00000000 00:00000000 00000000  ${uid}        0 12345 1 0000000000000000 20 4 30 10 -1`;
const endpoints = { address: '127.0.0.1', port: 40_000, serverAddress: '127.0.0.1', serverPort: 8_080 };

test.each([
  ['finds the owner of the client socket', line('0100007F:9C40', '0100007F:1F90', '01', 1000), 1000],
  [
    'finds the owner of an IPv4-mapped IPv6 socket',
    line('0000000000000000FFFF00000100007F:9C40', '0000000000000000FFFF00000100007F:1F90', '01', 7),
    7,
  ],
  ['ignores the socket on the server side', line('0100007F:1F90', '0100007F:9C40', '01', 1000), undefined],
  [
    'ignores a closed socket, which the kernel attributes to root',
    line('0100007F:9C40', '0100007F:1F90', '05', 0),
    undefined,
  ],
  ['ignores the same port on another address', line('0200007F:9C40', '0100007F:1F90', '01', 1000), undefined],
  [
    'ignores a connection from the same port to another server',
    line('0100007F:9C40', '0500007F:1F90', '01', 1000),
    undefined,
  ],
])('%s', (_name, connection, uid) => {
  expect(readOwners(`${TABLE_HEADER}\n${connection}\n`).get(connectionKey(endpoints))).toBe(uid);
});

// Another user could open thousands of connections, and each read of /proc/net/tcp takes milliseconds.
test('reads the table once for connections that arrive at about the same time', async () => {
  const read = jest.spyOn(jest.requireActual<typeof import('node:fs')>('node:fs'), 'readFileSync');
  await Promise.all(Array.from({ length: 100 }, (_, port) => connectionOwner({ ...endpoints, port })));
  const tables = read.mock.calls.filter(([path]) => String(path) === '/proc/net/tcp');
  read.mockRestore();
  expect(tables).toHaveLength(1);
});
