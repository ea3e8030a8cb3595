// Whose a connection is, in the words of the kernel.
import { connectionOwner, connectionKey, readOwners } from '../../../../web/server/connection-owner';

const TABLE_HEADER =
  '  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode';
const line = (local: string, remote: string, state: string, uid: number): string =>
  `   0: ${local} ${remote} ${state} 00000000:00000000 00:00000000 00000000  ${uid}        0 12345 1 0000000000000000 20 4 30 10 -1`;
const endpoints = { address: '127.0.0.1', port: 40_000, serverAddress: '127.0.0.1', serverPort: 8_080 };

test.each([
  ['the one that holds the other end', line('0100007F:9C40', '0100007F:1F90', '01', 1000), 1000],
  [
    'also by IPv6',
    line('0000000000000000FFFF00000100007F:9C40', '0000000000000000FFFF00000100007F:1F90', '01', 7),
    7,
  ],
  ['not our own end', line('0100007F:1F90', '0100007F:9C40', '01', 1000), undefined],
  [
    'not one that was hung up, which is said to be root’s',
    line('0100007F:9C40', '0100007F:1F90', '05', 0),
    undefined,
  ],
  ['not the same port of another address', line('0200007F:9C40', '0100007F:1F90', '01', 1000), undefined],
  [
    'not who is connected to another server from the same port',
    line('0100007F:9C40', '0500007F:1F90', '01', 1000),
    undefined,
  ],
])('%s', (_name, connection, uid) => {
  expect(readOwners(`${TABLE_HEADER}\n${connection}\n`).get(connectionKey(endpoints))).toBe(uid);
});

// Another user can open thousands, and the kernel takes milliseconds for its list.
test('all who come at about the same time are looked up at once', async () => {
  const read = jest.spyOn(jest.requireActual<typeof import('node:fs')>('node:fs'), 'readFileSync');
  await Promise.all(Array.from({ length: 100 }, (_, port) => connectionOwner({ ...endpoints, port })));
  const tables = read.mock.calls.filter(([path]) => String(path) === '/proc/net/tcp');
  read.mockRestore();
  expect(tables).toHaveLength(1);
});
