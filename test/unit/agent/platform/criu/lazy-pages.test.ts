// Tests the selection of lazy ranges, the mappings that krg transfers itself instead of through CRIU's
// images. The input has the format of /proc/PID/maps and /proc/PID/smaps.
import { pickLazyRanges, renderSkipFile } from '../../../../../agent/platform/criu/lazy-pages';

const MIB = 1 << 20;
const mapsLine = (start: number, bytes: number, permissions: string, inode: number, name = ''): string =>
  `${start.toString(16)}-${(start + bytes).toString(16)} ${permissions} 00000000 00:00 ${inode}${name === '' ? '' : `                          ${name}`}`;
const BASE_ADDRESS = 0x7f0000000000;

test.each<[string, string, boolean]>([
  ['private memory of 1 MiB', mapsLine(BASE_ADDRESS, MIB, 'rw-p', 0), true],
  ['private memory one page below 1 MiB', mapsLine(BASE_ADDRESS, MIB - 4096, 'rw-p', 0), false],
  ['reserved, not accessible', mapsLine(BASE_ADDRESS, 64 * MIB, '---p', 0), true],
  ['the heap', mapsLine(BASE_ADDRESS, MIB, 'rw-p', 0, '[heap]'), true],
  ['memory with an odd name', mapsLine(BASE_ADDRESS, MIB, 'rw-p', 0, '[anon: v8 code [x]]'), true],
  ['memory named by prctl', mapsLine(BASE_ADDRESS, MIB, 'rw-p', 0, '[anon:glibc: malloc]'), true],
  ['the stack', mapsLine(BASE_ADDRESS, 8 * MIB, 'rw-p', 0, '[stack]'), false],
  ['shared memory', mapsLine(BASE_ADDRESS, MIB, 'rw-s', 0), false],
  ['shared memory by name', mapsLine(BASE_ADDRESS, MIB, 'rw-s', 1025, '/dev/zero (deleted)'), false],
  ['a file', mapsLine(BASE_ADDRESS, MIB, 'r--p', 77, '/usr/lib/a b.so'), false],
  ['huge pages', mapsLine(BASE_ADDRESS, 2 * MIB, 'rw-p', 4711, '/anon_hugepage (deleted)'), false],
  ['vvar', mapsLine(BASE_ADDRESS, MIB, 'r--p', 0, '[vvar]'), false],
])('decides whether a mapping is lazy: %s', (_label, text, isLazy) => {
  expect(pickLazyRanges(`${text}\n`)).toEqual(
    isLazy ? [{ start: BASE_ADDRESS, end: Number.parseInt(text.split(/[- ]/)[1] ?? '', 16) }] : [],
  );
});

test('leaves locked memory and huge pages in the images, according to the smaps flags', () => {
  const mapping = (start: number, flags: string): string =>
    `${mapsLine(start, MIB, 'rw-p', 0)}\nSize:               1024 kB\nRss:                   8 kB\nVmFlags: ${flags} \n`;
  const text =
    mapping(BASE_ADDRESS, 'rd wr mr mw me ac') +
    mapping(BASE_ADDRESS + MIB, 'rd wr mr mw me lo ac') +
    mapping(BASE_ADDRESS + 2 * MIB, 'rd wr ht') +
    mapping(BASE_ADDRESS + 3 * MIB, 'rd wr mr mw me ac sd');
  expect(pickLazyRanges(text).map(({ start }) => (start - BASE_ADDRESS) / MIB)).toEqual([0, 3]);
});

test('formats the ranges for krg-skip.so and krg-pages', () => {
  const members = [
    { pid: 65601, ranges: [{ start: BASE_ADDRESS, end: BASE_ADDRESS + MIB }] },
    {
      pid: 65602,
      ranges: [
        { start: 0x1000, end: 0x201000 },
        { start: 0x555500000000, end: 0x555500200000 },
      ],
    },
  ];
  expect(renderSkipFile(members)).toBe(
    '65601 7f0000000000-7f0000100000\n65602 1000-201000\n65602 555500000000-555500200000\n',
  );
});
