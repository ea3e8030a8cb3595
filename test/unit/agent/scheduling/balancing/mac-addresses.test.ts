// Tests the store of the nodes' MAC addresses, which lets a restarted agent send Wake-on-LAN packets to
// machines that are powered off.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { backgroundWritesDone } from '../../../../../agent/platform/daemon/background-writes';
import { formatMac, MacAddressStore } from '../../../../../agent/scheduling/balancing/mac-addresses';
import { scratchDirectory } from '../../../../helpers/scratch';

const MAC = '52:54:00:12:34:56';
const directory = scratchDirectory();
afterAll(() => directory.remove());

test('keeps addresses across restarts and when no longer reported, and tolerates a corrupt file', async () => {
  const file = join(directory.path, 'network-cards.json');
  new MacAddressStore(file).persist(new Map([[2, MAC]]));
  await backgroundWritesDone();
  const restarted = new MacAddressStore(file);
  restarted.persist(
    new Map([
      [2, ''],
      [3, '02:00:00:00:00:03'],
    ]),
  );
  await backgroundWritesDone();
  expect([1, 2, 3].map((node) => new MacAddressStore(file).get(node))).toEqual([
    '',
    MAC,
    '02:00:00:00:00:03',
  ]);
  writeFileSync(file, '{"2": "52:5');
  expect(new MacAddressStore(file).get(2)).toBe('');
});

test('rejects a MAC address that is not six bytes long', () => {
  expect(formatMac(Buffer.from('525400123456', 'hex'))).toBe(MAC);
  expect([0, 5, 7, 5000].map((size) => formatMac(Buffer.alloc(size)))).toEqual(['', '', '', '']);
});
