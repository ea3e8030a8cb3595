// Files that are cut back for a program whose host has died. That host wrote the images, and may have named any file.
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../../../../agent/platform/criu/image-format';
import {
  readAppendedLengths,
  truncateAppendedFiles,
} from '../../../../../agent/migration/home/appended-files';
import {
  truncationArguments,
  findAppendedFilesRemote,
} from '../../../../../agent/checkpoint/jobs/appended-files';
import { writeManifest } from '../../../../../agent/migration/common/tree-manifest';
import { UserFiles } from '../../../../../agent/platform/native/user-files';
import { identifyFiles } from '../../../../../agent/migration/preflight/file-identity';
import type { FileIdentity } from '../../../../../proto';

const APPEND_FLAGS = 0o2001; // O_APPEND | O_WRONLY
let tempDir: string;
let images: string;
const files = new UserFiles(join(__dirname, '../../../../../native/build'));
const tempPath = (name: string): string => join(tempDir, name);

beforeEach(() => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-appended-'));
  images = tempPath('images');
  for (const name of ['images', 'secret']) mkdirSync(tempPath(name));
  for (const name of ['log', 'thesis', 'secret/keys']) writeFileSync(tempPath(name), 'some text');
  symlinkSync('secret', tempPath('link'));
});
afterEach(() => rmSync(tempDir, { recursive: true }));
afterAll(() => files.close());

// file_entry with a reg_file_entry, as CRIU writes it: flags, position, name.
function entryOf(name: string): Buffer {
  const file = Writer.create().uint32(16).uint32(APPEND_FLAGS).uint32(24).uint32(4).uint32(50).string(name);
  return Buffer.from(Writer.create().uint32(26).bytes(file.finish()).finish());
}

type Context = Parameters<typeof findAppendedFilesRemote>[0];

/** A home to which the host has said that the program appended to these files. */
function createContext(
  names: string[],
  reportedFiles: FileIdentity[],
  fileServer?: number,
  isExported = (): boolean => true,
): Context {
  const entries = names.map((name) => ({ message: entryOf(tempPath(name)), raw: Buffer.alloc(0) }));
  writeFileSync(join(images, 'files.img'), imageOf(Buffer.alloc(8), entries));
  writeManifest(
    images,
    { files: reportedFiles, user: null },
    { mode: 'copy', lazy: [], precopyRounds: 0 },
    undefined,
  );
  const fileServers = {
    hidden: () => Promise.resolve([tempPath('secret')]),
    createWriteCheck: () => Promise.resolve(isExported),
  };
  const remoteTrees = { findByProcess: () => ({ record: { fileServer } }) };
  return { files, fileServers, remoteTrees, table: { all: () => [] } } as unknown as Context;
}

/** Which of them are cut back. */
async function truncatedFiles(
  ...[names, reportedFiles, fileServer, isExported]: Parameters<typeof createContext>
): Promise<string[]> {
  const lengths = await readAppendedLengths(
    createContext(names, reportedFiles, fileServer, isExported),
    images,
    fileServer,
  );
  return lengths.map(({ path }) => path.slice(tempDir.length + 1));
}

test('without files of its home only what is the same file on both nodes', async () => {
  const identities = await identifyFiles(
    files,
    (names) => files.follow(names),
    'self',
    ['log', 'thesis'].map((name) => ({
      ...{
        path: tempPath(name),
        use: 'appended',
        procPath: tempPath(name),
        inode: statSync(tempPath(name)).ino,
      },
    })),
  );
  const reportedFiles = identities.map((file) =>
    file.path === tempPath('thesis') ? { ...file, fileSystem: 'of that host' } : file,
  );
  expect(await truncatedFiles(['log', 'thesis', 'secret/keys'], reportedFiles)).toEqual(['log']);
});

test('of a host with files of its own nothing, and that is said', async () => {
  expect(await truncateAppendedFiles(createContext(['log'], []), images)).toEqual([
    expect.stringContaining('may be duplicated'),
  ]);
});

test('with them all but what is served to no node, whichever way it is named', async () => {
  expect(await truncatedFiles(['log', 'secret/keys', 'link/keys'], [], 1)).toEqual(['log']);
});

test('what came after its home was started is left, for its home served the job no more', async () => {
  const found = await findAppendedFilesRemote(createContext(['log'], [], 1), 7, images);
  const { ino } = statSync(tempPath('log'));
  expect(truncationArguments(images, found, 5000)).toEqual([`truncate=${ino}:4:5000:${tempPath('log')}`]);
});

test('of a host only what that was lent', async () => {
  const isExported = (path?: string): boolean => path === tempPath('log');
  expect(await truncatedFiles(['log', 'thesis'], [], 1, isExported)).toEqual(['log']);
});
