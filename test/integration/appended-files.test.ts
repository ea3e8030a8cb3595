// Tests which appended files the home node truncates before restarting a job whose remote node has died. The
// remote node wrote the checkpoint's images and could have named any file. Truncation to the length at the
// checkpoint keeps the restarted job from appending the same data twice.
import {
  closeSync,
  openSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../agent/platform/criu/image-format';
import { readAppendedLengths } from '../../agent/migration/home/appended-files';
import { truncationArguments, findAppendedFilesRemote } from '../../agent/checkpoint/jobs/appended-files';
import { manifestOf } from '../helpers/tree-manifest';
import { storeManifest } from '../../agent/migration/common/tree-manifest';
import { UserFiles } from '../../agent/platform/native/user-files';
import { identifyFiles } from '../../agent/migration/preflight/file-identity';
import type { FileIdentity } from '../../proto';

const APPEND_FLAGS = 0o2001; // O_APPEND | O_WRONLY
let tempDir: string;
let images: string;
const files = new UserFiles(join(__dirname, '../../native/build'));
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

// Encodes a CRIU file_entry that contains a reg_file_entry with the fields flags, position and name.
function entryOf(name: string): Buffer {
  const file = Writer.create().uint32(16).uint32(APPEND_FLAGS).uint32(24).uint32(4).uint32(50).string(name);
  return Buffer.from(Writer.create().uint32(26).bytes(file.finish()).finish());
}

type Context = Parameters<typeof findAppendedFilesRemote>[0];

/**
 * Returns a fake home node, with images in which the remote node claims that the job appended to the files in
 * `names`.
 */
async function createContext(
  names: string[],
  reportedFiles: FileIdentity[],
  fileServer?: number,
  isExported = (): boolean => true,
): Promise<Context> {
  const entries = names.map((name) => ({ message: entryOf(tempPath(name)), raw: Buffer.alloc(0) }));
  writeFileSync(join(images, 'files.img'), imageOf(Buffer.alloc(8), entries));
  rmSync(join(images, 'tree'), { recursive: true, force: true });
  await storeManifest(images, manifestOf({ files: reportedFiles, isRoot: true }));
  const fileServers = {
    hidden: () => Promise.resolve([tempPath('secret')]),
    createWriteCheck: () => Promise.resolve(isExported),
  };
  const remoteTrees = { findByProcess: () => ({ record: { fileServer, node: 1 } }) };
  const table = { all: () => [], refreshChanged: () => undefined };
  return { files, fileServers, remoteTrees, table, peers: { self: { id: 1 } } } as unknown as Context;
}

/** Returns the names of the files that the home node would truncate. */
async function truncatedFiles(
  ...[names, reportedFiles, fileServer, isExported]: Parameters<typeof createContext>
): Promise<string[]> {
  const lengths = await readAppendedLengths(
    await createContext(names, reportedFiles, fileServer, isExported),
    images,
    fileServer,
  );
  return lengths.map(({ path }) => path.slice(tempDir.length + 1));
}

test('truncates only files that are identical on both nodes if the job did not use homefs', async () => {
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

test('truncates nothing if the checkpoint has no file list and the job had no file server', async () => {
  expect(await truncatedFiles(['log'], [])).toEqual([]);
});

test('truncates files served by homefs, but no hidden file, not even through a symbolic link', async () => {
  expect(await truncatedFiles(['log', 'secret/keys', 'link/keys'], [], 1)).toEqual(['log']);
});

test("keeps data appended after the home node's reboot, which the remote job cannot have written", async () => {
  const found = await findAppendedFilesRemote(await createContext(['log'], [], 1), 7, images);
  const { ino } = statSync(tempPath('log'));
  expect(truncationArguments(images, found, 5000)).toEqual([`truncate=${ino}:4:5000:${tempPath('log')}`]);
});

test.each([
  [7, false],
  [8, true],
])('for job 7, a writer at home with PID %i makes the file shared: %s', async (pid, isShared) => {
  const context = await createContext(['log'], [], 1);
  const writer = { pid, outerPid: process.pid, kind: 'guest' };
  Object.assign(context.table, { all: () => [writer], treeOf: () => [writer] });
  const log = openSync(tempPath('log'), 'a');
  const found = await findAppendedFilesRemote(context, 7, images).finally(() => closeSync(log));
  expect(found).toMatchObject([{ isShared, wasRemote: false }]);
});

test('truncates only the files that were exported to an untrusted node', async () => {
  const isExported = (path?: string): boolean => path === tempPath('log');
  expect(await truncatedFiles(['log', 'thesis'], [], 1, isExported)).toEqual(['log']);
});
