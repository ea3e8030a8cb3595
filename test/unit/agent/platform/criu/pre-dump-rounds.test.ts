// Tests the directory layout of the images from pre-copy rounds, and the `parent` links that chain the
// rounds.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  truncatePages,
  removeRounds,
  createFinalDirectory,
  createRoundDirectory,
  previousRound,
  roundDirectory,
} from '../../../../../agent/platform/criu/pre-dump-rounds';

let imageDir: string;

beforeEach(() => {
  imageDir = join(mkdtempSync(join(tmpdir(), 'krg-rounds-')), '65601.1.in');
});
afterEach(() => rmSync(join(imageDir, '..'), { recursive: true, force: true }));

test('links each round to the previous round, and the final images to the last round', () => {
  for (const round of [1, 2, 3])
    writeFileSync(join(createRoundDirectory(imageDir, round), 'which'), String(round));
  expect(createFinalDirectory(imageDir, 3)).toBe(imageDir);
  expect(
    ['parent', 'parent/parent', 'parent/parent/parent'].map((path) =>
      readFileSync(join(imageDir, path, 'which'), 'utf8'),
    ),
  ).toEqual(['3', '2', '1']);
  expect(existsSync(join(imageDir, '1/parent'))).toBe(false);
  expect(readlinkSync(join(imageDir, '2/parent'))).toBe(previousRound(2));
});

test('removes unused rounds together with the parent link', () => {
  createRoundDirectory(imageDir, 1);
  createRoundDirectory(imageDir, 2);
  createFinalDirectory(imageDir, 2);
  expect(readdirSync(createFinalDirectory(imageDir, 0))).toEqual([]);
});

test('starts with an empty directory when a round is sent again', () => {
  writeFileSync(join(createRoundDirectory(imageDir, 1), 'pages-1.img'), 'x');
  expect(readdirSync(createRoundDirectory(imageDir, 1))).toEqual([]);
});

test.each([0, 100, -1, 1.5])('rejects the round number %d', (round) => {
  expect(() => createRoundDirectory(imageDir, round)).toThrow(`invalid pre-copy round ${round}`);
});

test('truncates only the sent pages on the source, and removes all rounds when pre-copy is abandoned', () => {
  mkdirSync(roundDirectory(imageDir, 1), { recursive: true });
  for (const name of ['pages-1.img', 'pages-shmem.img', 'pagemap-7.img'])
    writeFileSync(join(imageDir, '1', name), 'x');
  truncatePages(roundDirectory(imageDir, 1));
  expect(
    ['pages-1.img', 'pages-shmem.img', 'pagemap-7.img'].map(
      (name) => statSync(join(imageDir, '1', name)).size,
    ),
  ).toEqual([0, 1, 1]);
  writeFileSync(join(imageDir, 'core-7.img'), '');
  removeRounds(imageDir);
  expect(readdirSync(imageDir)).toEqual(['core-7.img']);
});
