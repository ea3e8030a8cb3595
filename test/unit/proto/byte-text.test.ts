// Tests the lossless conversion between byte strings in any encoding, such as file names, and JavaScript
// strings.
import { bytesOf, isValidUtf8, textOf } from '../../../proto/byte-text';

test.each([
  ['ASCII', Buffer.from('/sys/fs/cgroup/a b'), '/sys/fs/cgroup/a b'],
  ['UTF-8', Buffer.from('süd 🐟 \ufffd'), 'süd 🐟 \ufffd'],
  ['Latin-1', Buffer.from('süd/größe', 'latin1'), 's\udcfcd/gr\udcf6\udcdfe'],
  [
    'mixed UTF-8 and invalid',
    Buffer.concat([Buffer.from('ü'), Buffer.of(0xfc, 0xf0, 0x9f), Buffer.from('🐟')]),
    'ü\udcfc\udcf0\udc9f🐟',
  ],
])('converts %s bytes to text and back', (_label, bytes, text) => {
  expect(textOf(bytes)).toBe(text);
  expect(bytesOf(text)).toEqual(bytes);
  expect(JSON.parse(JSON.stringify(text))).toBe(text);
});

test('round-trips invalid UTF-8 sequences', () => {
  for (let first = 0x80; first < 0x100; first++)
    for (let second = 0x70; second < 0x100; second++) {
      const bytes = Buffer.of(first, second, 0x80, 0xbf, first, 0x41);
      expect(bytesOf(textOf(bytes)).equals(bytes)).toBe(true);
    }
  expect([isValidUtf8('ü🐟'), isValidUtf8(textOf(Buffer.of(0xfc)))]).toEqual([true, false]);
});
