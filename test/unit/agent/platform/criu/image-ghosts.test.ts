// Tests the image edits for ghost files, CRIU's term for deleted files and directories that are still open.
// The edits determine the name and the owner with which CRIU recreates each ghost.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { renameGhosts, unreadableGhostReason } from '../../../../../agent/platform/criu/image-ghosts';
import { bytesIn, entriesOf, imageOf, numberIn } from '../../../../../agent/platform/criu/image-format';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const USER = { uid: 1000, gid: 100, groups: [27] };
const EMPTY = Buffer.alloc(0);
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

const message = (...values: number[]): Buffer =>
  Buffer.from(
    values
      .reduce((writer, value, index) => writer.uint32((index + 1) << 3).uint32(value), Writer.create())
      .finish(),
  );
const image = (...messages: Buffer[]): Buffer =>
  imageOf(
    HEADER,
    messages.map((encoded) => ({ message: encoded, raw: EMPTY })),
  );
const fileEntry = (id: number, name: string): Buffer => {
  const entry = Writer.create()
    .uint32(8)
    .uint32(id)
    .uint32((6 << 3) | 2)
    .string(name)
    .finish();
  return Buffer.from(
    Writer.create()
      .uint32((3 << 3) | 2)
      .bytes(entry)
      .finish(),
  );
};

/**
 * Writes images for files with the given names. All files except the first are ghosts.
 *
 * @param owner the UID, GID and mode of each ghost, and optionally its device and inode
 */
function writeImages(names: readonly string[], owner: readonly number[]): void {
  const ghosts = names.slice(1).map((_name, index) => index + 2);
  writeFileSync(
    join(directory, 'files.img'),
    image(...names.map((name, index) => fileEntry(index + 1, name))),
  );
  writeFileSync(join(directory, 'remap-fpath.img'), image(...ghosts.map((id) => message(id, id + 14, 1))));
  for (const id of ghosts)
    writeFileSync(
      join(directory, `ghost-file-${(id + 14).toString(16)}.img`),
      Buffer.concat([image(message(...owner)), Buffer.from('contents')]),
    );
}

const readNames = (): string[] =>
  entriesOf(readFileSync(join(directory, 'files.img'))).map((entry) =>
    String(bytesIn(bytesIn(entry.message, 3) ?? EMPTY, 6)),
  );
const readGhost = (id: string): Buffer => readFileSync(join(directory, `ghost-file-${id}.img`));

test('gives each ghost an unpredictable name in a directory where other users cannot replace it', async () => {
  writeImages(['/home/a/kept', '/tmp/private/x', '/dev/shm/x', '/tmp/x'], [0, 0, 0o040777]);
  expect(await renameGhosts(directory, 'root', 'served')).toBeUndefined();
  const first = readNames();
  expect(first).toEqual([
    '/home/a/kept',
    expect.stringMatching(/^\/var\/lib\/krg-deleted\/0\/(krg-[0-9a-f]{16})-ghosts\/\1-16$/),
    expect.stringMatching(/^\/dev\/shm\/(krg-[0-9a-f]{16})-ghosts\/\1-17$/),
    expect.stringMatching(/^\/tmp\/(krg-[0-9a-f]{16})-ghosts\/\1-18$/),
  ]);
  expect(new Set(first.join().match(/[0-9a-f]{16}/g)).size).toBe(3); // one directory reveals no other
  await renameGhosts(directory, 'root', 'served');
  expect(readNames()[1]).not.toBe(first[1]); // the same images can be restored again
  expect(readNames()[2]).toMatch(/^\/dev\/shm\//);
});

test('gives all hard links of a ghost the same path', async () => {
  writeImages(['/tmp/one', '/home/a/two'], [0, 0, 0o100644]);
  writeFileSync(join(directory, 'remap-fpath.img'), image(message(1, 16, 1), message(2, 16, 1)));
  await renameGhosts(directory, 'root', 'served');
  expect(new Set(readNames()).size).toBe(1);
});

test('makes the user the owner of a ghost for an unprivileged restore, and keeps the contents', async () => {
  writeImages(['/usr/bin/kept', '/usr/bin/replaced'], [0, 0, 0o106755]);
  expect(await renameGhosts(directory, USER, 'served')).toBeUndefined();
  const head = readGhost('10').subarray(12, 12 + readGhost('10').readUInt32LE(8));
  expect([1, 2, 3].map((field) => numberIn(head, field))).toEqual([1000, 100, 0o100755]);
  expect(
    readGhost('10')
      .subarray(12 + head.length)
      .toString(),
  ).toBe('contents');
  expect(readdirSync(directory).sort()).toEqual(['files.img', 'ghost-file-10.img', 'remap-fpath.img']);
});

test.each([
  ['owned by the user', [1000, 27, 0o100000], true],
  ['owned by root', [0, 0, 0o100600], false],
  ['readable by a group of the user', [0, 27, 0o100640], true],
  ['readable by all except a group of the user', [0, 27, 0o100604], false],
  ['a directory of root, which is always empty', [0, 0, 0o040700], true],
] as const)(
  'gives a ghost to the user only if the user may read it: %s',
  async (_label, owner, isReadable) => {
    writeImages(['/x', '/root/secret'], owner);
    const refusal = await renameGhosts(directory, USER, 'served');
    expect(refusal).toEqual(isReadable ? undefined : refusalLike('deleted-file-unreadable', '/root/secret'));
  },
);

// A process that shares the tree's descriptor table could replace a descriptor after the preflight.
test('refuses an unreadable ghost before the images leave the source', async () => {
  writeImages(['/x', '/srv/report'], [0, 0, 0o100600]);
  expect(await unreadableGhostReason(directory, USER)).toEqual(
    refusalLike('deleted-file-unreadable', '/srv/report'),
  );
});

test('reads no images if there are no ghosts', async () => {
  expect(await renameGhosts(directory, USER, 'served')).toBeUndefined();
});

test('copies a ghost only once, however many files share the ghost', async () => {
  const writtenBytes = (): number =>
    Number(/wchar: (\d+)/.exec(readFileSync('/proc/self/io', 'latin1'))?.[1]);
  const contents = Buffer.alloc(1 << 20);
  writeImages(['/x'], []);
  const remaps = Array.from({ length: 20 }, (_, file) => message(file, 1, 1));
  writeFileSync(join(directory, 'remap-fpath.img'), image(...remaps));
  // An entry without a GID never gets the user's group.
  writeFileSync(join(directory, 'ghost-file-1.img'), Buffer.concat([image(message(0)), contents]));
  const before = writtenBytes();
  await renameGhosts(directory, USER, 'served');
  expect(writtenBytes() - before).toBeLessThan(10 * contents.length);
});
