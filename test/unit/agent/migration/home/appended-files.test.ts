// Files that are cut back for a program whose host has died. That host wrote the images, and may have named any file.
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../../../../agent/criu/image-format';
import { appendedLengths, cutBack } from '../../../../../agent/migration/home/appended-files';
import { cuttingLines, findAppendedAway } from '../../../../../agent/survival/appended-files';
import { writeUnitFiles } from '../../../../../agent/migration/unit-manifest';
import { UserFiles } from '../../../../../agent/native/user-files';
import { identify } from '../../../../../agent/preflight/file-identity';
import type { FileIdentity } from '../../../../../proto';

const APPENDING = 0o2001; // O_APPEND | O_WRONLY
let base: string;
let images: string;
const files = new UserFiles(join(__dirname, '../../../../../native/build'));
const inBase = (name: string): string => join(base, name);

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'krg-appended-'));
  images = inBase('images');
  for (const name of ['images', 'secret']) mkdirSync(inBase(name));
  for (const name of ['log', 'thesis', 'secret/keys']) writeFileSync(inBase(name), 'some text');
  symlinkSync('secret', inBase('link'));
});
afterEach(() => rmSync(base, { recursive: true }));
afterAll(() => files.close());

// file_entry with a reg_file_entry, as CRIU writes it: flags, position, name.
function entryOf(name: string): Buffer {
  const file = Writer.create().uint32(16).uint32(APPENDING).uint32(24).uint32(4).uint32(50).string(name);
  return Buffer.from(Writer.create().uint32(26).bytes(file.finish()).finish());
}

type Agent = Parameters<typeof findAppendedAway>[0];

/** A home to which the host has said that the program appended to these files. */
function agentTold(
  names: string[],
  told: FileIdentity[],
  fileServer?: number,
  lent = (): boolean => true,
): Agent {
  const entries = names.map((name) => ({ message: entryOf(inBase(name)), raw: Buffer.alloc(0) }));
  writeFileSync(join(images, 'files.img'), imageOf(Buffer.alloc(8), entries));
  writeUnitFiles(images, { files: told, user: null }, { mode: 'copy', lazy: [], ahead: 0 }, undefined);
  const fileServers = {
    hidden: () => Promise.resolve([inBase('secret')]),
    judgeWriting: () => Promise.resolve(lent),
  };
  const awayUnits = { withMember: () => ({ record: { fileServer } }) };
  return { files, fileServers, awayUnits, table: { all: () => [] } } as unknown as Agent;
}

/** Which of them are cut back. */
async function believed(...[names, told, fileServer, lent]: Parameters<typeof agentTold>): Promise<string[]> {
  const lengths = await appendedLengths(agentTold(names, told, fileServer, lent), images, fileServer);
  return lengths.map(({ path }) => path.slice(base.length + 1));
}

test('without files of its home only what is the same file on both nodes', async () => {
  const identities = await identify(
    files,
    (names) => files.follow(names),
    'self',
    ['log', 'thesis'].map((name) => ({
      ...{ path: inBase(name), use: 'appended', at: inBase(name), inode: statSync(inBase(name)).ino },
    })),
  );
  const told = identities.map((file) =>
    file.path === inBase('thesis') ? { ...file, fileSystem: 'of that host' } : file,
  );
  expect(await believed(['log', 'thesis', 'secret/keys'], told)).toEqual(['log']);
});

test('of a host with files of its own nothing, and that is said', async () => {
  expect(await cutBack(agentTold(['log'], []), images)).toEqual([
    expect.stringContaining('may be there twice'),
  ]);
});

test('with them all but what is served to no node, whichever way it is named', async () => {
  expect(await believed(['log', 'secret/keys', 'link/keys'], [], 1)).toEqual(['log']);
});

test('what came after its home was started is left, for its home served the job no more', async () => {
  const found = await findAppendedAway(agentTold(['log'], [], 1), 7, images);
  const { ino } = statSync(inBase('log'));
  expect(cuttingLines(images, found, 5000)).toEqual([`cut=${ino}:4:5000:${inBase('log')}`]);
});

test('of a host only what that was lent', async () => {
  const lent = (path?: string): boolean => path === inBase('log');
  expect(await believed(['log', 'thesis'], [], 1, lent)).toEqual(['log']);
});
