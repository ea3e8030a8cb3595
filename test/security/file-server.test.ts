// Tests that the homefs server on the home node survives invalid FUSE requests without touching a hidden path.
// The tests send raw FUSE requests.
import * as fs from 'node:fs';
import { constants } from 'node:os';
import { resolve } from 'node:path';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { scratchDirectory } from '../helpers/migration';
import { FUSE, RawFuse } from '../helpers/raw-fuse';
import { startHome, type StartedHome } from '../helpers/sandbox';

const UID = 1234;
const SET_SIZE = 8; // FATTR_SIZE
const { EINVAL } = constants.errno;
let scratch: ReturnType<typeof scratchDirectory>;
let server: StartedHome;
let fuse: RawFuse;

const pathOf = (path: string): string => resolve(scratch.path, path);

function createOwned(path: string, mode: number, text?: string): void {
  if (text === undefined) fs.mkdirSync(pathOf(path));
  else fs.writeFileSync(pathOf(path), text);
  fs.chownSync(pathOf(path), UID, UID);
  fs.chmodSync(pathOf(path), mode);
}

beforeEach(async () => {
  scratch = scratchDirectory();
  fs.chmodSync(scratch.path, 0o755);
  for (const path of ['anna', 'anna/job', 'anna/job/keys']) createOwned(path, 0o755);
  createOwned('anna/job/result', 0o644, 'hers\n');
  server = await startHome({ uid: UID, hide: [pathOf('anna/job/keys/secret')] });
  fuse = await RawFuse.connect(server.port, server.token);
});
afterEach(async () => {
  fuse.socket.destroy();
  await server.home.end();
  scratch.remove();
});

const encodeUint32s = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const encodeUint64s = (...values: bigint[]): Buffer => Buffer.from(BigUint64Array.from(values).buffer);
const names = (...texts: string[]): Buffer => Buffer.from(texts.map((text) => `${text}\0`).join(''));
const nodeIdOf = (path: string): Promise<number> => fuse.lookupPath(pathOf(path));

/** Returns the errno of a request about `path`, or of the lookup if that fails. */
async function errnoOf(opcode: number, path: string, ...body: Buffer[]): Promise<number> {
  const node = await nodeIdOf(path).catch((error: Error) => Number(/-\d+$/.exec(error.message)?.[0]));
  return Math.abs(node < 0 ? node : (await fuse.request(opcode, node, Buffer.concat(body))).error);
}

const rename = async (from: string, name: string, to: string, newName: string): Promise<number> =>
  errnoOf(FUSE.rename, from, encodeUint32s(await nodeIdOf(to), 0), names(name, newName));

function truncate(path: string): Promise<number> {
  const request = Buffer.alloc(88);
  request.writeUInt32LE(SET_SIZE, 0);
  return errnoOf(FUSE.setattr, path, request);
}

test('logs no truncation of a FIFO, on which a rollback would block', async () => {
  const tree = { savepoint: 1, pid: 11 };
  fuse.pid = tree.pid;
  expect(await errnoOf(FUSE.mknod, 'anna/job', encodeUint32s(0o10644, 0, 0, 0), names('fifo'))).toBe(0);
  await server.home.request(FRAME.savepoint, encodeControl('TreeSavepoint', tree));
  expect(await truncate('anna/job/fifo')).toBe(EINVAL);
  const reply = await server.home.request(FRAME.rollback, encodeControl('Rollback', { tree }));
  expect(decodeControl('RollbackResult', reply).outcome).toBe('ROLLED_BACK');
});

test('rejects lock ranges that would overflow', async () => {
  const request = Buffer.concat([encodeUint64s(0n, 1n, 2n ** 63n + 5n, 7n), encodeUint32s(0, 1, 0, 0)]);
  const reversed = Buffer.concat([encodeUint64s(0n, 1n, 9n, 5n), encodeUint32s(0, 1, 0, 0)]);
  for (const opcode of [FUSE.setlk, FUSE.getlk])
    for (const body of [request, reversed])
      expect(await errnoOf(opcode, 'anna/job/result', body)).toBe(EINVAL);
});

test('changes nothing in the parent of a hidden path whose node ID replaces a forgotten ID', async () => {
  const everything = encodeUint64s(2n ** 60n);
  createOwned('anna/job/decoy', 0o755);
  createOwned('anna/job/payload', 0o644, '');
  const job = await nodeIdOf('anna/job');
  const lookUp = async (directory: number, child: string): Promise<number> =>
    (await fuse.request(FUSE.lookup, directory, names(child))).body.readUInt32LE();
  const target = pathOf('anna/job/keys/secret');
  for (let round = 0; round < 1000 && !fs.existsSync(target); round++) {
    const decoy = await lookUp(job, 'decoy');
    fuse.socket.cork();
    fuse.send(FUSE.rename, job, Buffer.concat([encodeUint32s(decoy, 0), names('payload', 'secret')]));
    fuse.send(FUSE.forget, decoy, everything);
    const found = lookUp(job, 'keys');
    fuse.socket.uncork();
    fuse.send(FUSE.forget, await found, everything);
    if (fs.existsSync(pathOf('anna/job/decoy/secret')))
      await rename('anna/job/decoy', 'secret', 'anna/job', 'payload');
  }
  expect(fs.existsSync(target)).toBe(false);
});
