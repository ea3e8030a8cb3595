// Tests clearing the lazy flag in CRIU's pagemap images, so that a restore loads those pages from the images.
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  clearLazyFlags,
  pagesFileOf,
  withEagerPages,
} from '../../../../../agent/platform/criu/image-pagemaps';
import { entriesOf, imageOf, numberIn } from '../../../../../agent/platform/criu/image-format';

// A pagemap image has a head entry (pages_id), followed by entries with the fields vaddr, compat_nr_pages,
// flags and nr_pages. The flags are 1 (in the parent image), 2 (lazy) and 4 (present in the pages file).
const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const ENTRY = (flags: number, pages: number): number[] => [
  0x08,
  0x80,
  0x80,
  0x84,
  0x80,
  0xf0,
  0xff,
  0x1f,
  0x10,
  pages,
  0x20,
  flags,
  0x28,
  pages,
];
const pagemap = (...messages: number[][]): Buffer =>
  imageOf(
    HEADER,
    messages.map((message) => ({ message: Buffer.from(message), raw: Buffer.alloc(0) })),
  );
const flagsOf = (image: Buffer): (number | undefined)[] =>
  entriesOf(image).map(({ message }) => numberIn(message, 4));

test('clears the lazy flag and changes nothing else', () => {
  const before = pagemap([0x08, 1], ENTRY(6, 3), ENTRY(4, 2), ENTRY(1, 1));
  const after = withEagerPages(before);
  expect(flagsOf(after)).toEqual([undefined, 4, 4, 1]);
  expect(after.length).toBe(before.length);
  expect(entriesOf(after).map(({ message }) => numberIn(message, 1))).toEqual(
    entriesOf(before).map(({ message }) => numberIn(message, 1)),
  );
});

test('returns the same buffer for an image without lazy pages', () => {
  const image = pagemap([0x08, 1], ENTRY(4, 2));
  expect(withEagerPages(image)).toBe(image);
});

test('clears the flags in all pagemaps of a directory, and changes no other file', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-pagemaps-'));
  try {
    for (const name of ['pagemap-7.img', 'pagemap-shmem-1.img', 'pages-1.img'])
      writeFileSync(join(directory, name), pagemap([0x08, 1], ENTRY(6, 3)));
    clearLazyFlags(directory);
    const flags = ['pagemap-7.img', 'pagemap-shmem-1.img', 'pages-1.img'].map(
      (name) => flagsOf(readFileSync(join(directory, name)))[1],
    );
    expect(flags).toEqual([4, 4, 6]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('finds the pages files of 2 GiB of pagemaps within the work limit of one turn', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-pagemaps-'));
  try {
    const file = join(directory, 'pagemap-7.img');
    writeFileSync(file, pagemap([0x08, 5], ENTRY(4, 2)));
    truncateSync(file, 16 << 20);
    const names = Array.from({ length: 128 }, () => pagesFileOf(file));
    expect(new Set(names)).toEqual(new Set(['pages-5.img']));
  } finally {
    rmSync(directory, { recursive: true });
  }
});
