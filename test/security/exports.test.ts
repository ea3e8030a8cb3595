// Tests which of a user's files an untrusted node can access through a restricted homefs server. The tests play
// the untrusted node by sending raw FUSE requests, and play a compromised server by injecting system calls.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { constants } from 'node:os';
import { basename, dirname, resolve } from 'node:path';
import { addExports } from '../../agent/migration/sandbox/export-command';
import { UserFiles } from '../../agent/platform/native/user-files';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import type { ExportedPath } from '../../agent/migration/sandbox/exported-paths';
import { FileServers } from '../../agent/migration/sandbox/file-servers';
import { ROLLBACK_TIMEOUT_MS } from '../../agent/migration/sandbox/undo-logs';
import { attempt, readStat, readStatus, TICK_MS } from '../../agent/platform/linux/proc/proc';
import { identifyProcesses } from '../../agent/platform/linux/proc/process-ref';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { injectSyscall } from '../helpers/inject-syscall';
import { eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, INVALIDATION, RawFuse, type FuseReply } from '../helpers/raw-fuse';
import { PYTHON, startHome, type StartedHome } from '../helpers/sandbox';

const UID = 1234;
const [READ, WRITE] = [0, 1];
const [SET_MODE, SET_GID, SET_SIZE, BY_HANDLE] = [1, 4, 8, 64]; // FATTR_MODE, FATTR_GID, FATTR_SIZE and FATTR_FH
const { EACCES, EBUSY, EINVAL, ENAMETOOLONG, ENOLCK, EOPNOTSUPP, EPERM, EROFS, EXDEV } = constants.errno;
const AT_FDCWD = -100;
const RACE_ROUNDS = 1000;
// Replaces a path with new files of a user. Fails if one of these files gets a tree's mark, and so belongs to the tree.
const REPLACE_REPEATEDLY = `import os, sys, time
path, uid = sys.argv[1], int(sys.argv[2])
for round in range(${2 * RACE_ROUNDS}):
    file = os.open(path + "-new", os.O_CREAT | os.O_EXCL, 0o600); os.fchown(file, uid, uid)
    os.rename(path + "-new", path); time.sleep(0.0005)
    assert "trusted.krg.tree" not in os.listxattr(file), "the tree has got the file"
    os.close(file)
    try: os.unlink(path)
    except FileNotFoundError: pass
    time.sleep(round % 20 / 20000)`;
const LOOKUP_WANTS_OPEN = 1; // native/homefs/protocol.h
const ENTRY_BYTES = 128; // struct fuse_entry_out
const nativeDirectory = resolve(__dirname, '../../native/build');
let scratch: ReturnType<typeof scratchDirectory>;
let server: StartedHome;
let fuse: RawFuse;

const pathOf = (path: string): string => resolve(scratch.path, path);
const exportOf = (access: ExportedPath['access'], path: string): ExportedPath => ({
  path: pathOf(path),
  access,
});

function createOwned(path: string, mode: number, text?: string): void {
  if (text === undefined) fs.mkdirSync(pathOf(path));
  else fs.writeFileSync(pathOf(path), text);
  fs.chownSync(pathOf(path), UID, UID);
  fs.chmodSync(pathOf(path), mode);
}

async function startServer(treeId = scratch.path.slice(-6), awaitsCommit = false): Promise<void> {
  const hide = [pathOf('anna/job/keys/secret')];
  server = await startHome({
    uid: UID,
    isRestricted: true,
    userHome: pathOf('anna'),
    hide,
    treeId,
    awaitsCommit,
  });
  fuse = await RawFuse.connect(server.port, server.token);
}

// The server drops the first connection of a new session, and starts a new worker.
async function startSession(session: bigint): Promise<void> {
  fuse.socket.destroy();
  const connect = (): Promise<RawFuse | undefined> =>
    RawFuse.connect(server.port, server.token, session).catch(() => undefined);
  fuse = (await eventually(connect, (connected) => connected !== undefined))!;
}

async function stopServer(): Promise<void> {
  fuse.socket.destroy();
  await server.home.end();
}

// The user's home directory is private. Everything below has the permissions of the usual umask.
beforeEach(async () => {
  scratch = scratchDirectory();
  fs.chmodSync(scratch.path, 0o755);
  createOwned('anna', 0o700);
  for (const path of ['anna/job', 'anna/job/keys', 'anna/.config', 'anna/.config/app', 'opt', 'opt/app'])
    createOwned(path, 0o755);
  for (const path of ['job/result', 'notes', '.profile', '.config/token', '.config/app/log'])
    createOwned(`anna/${path}`, 0o644, 'hers\n');
  createOwned('opt/public', 0o644, 'for all\n');
  createOwned('opt/private', 0o600, 'hers\n');
  await startServer();
  await server.exportPaths(exportOf('READ_ONLY', 'opt'), exportOf('WRITABLE', 'anna/job'));
});
afterEach(async () => {
  await stopServer();
  scratch.remove();
});

const isBroker = (pid: string): boolean =>
  fs.readFileSync(`/proc/${pid}/comm`, 'utf8') === 'krg-temp-broker\n';
const encodeUint32s = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const encodeUint64s = (...values: bigint[]): Buffer => Buffer.from(BigUint64Array.from(values).buffer);
const names = (...texts: string[]): Buffer => Buffer.from(texts.map((text) => `${text}\0`).join(''));
const nodeIdOf = (path: string): Promise<number> => fuse.lookupPath(pathOf(path));

/** Returns the errno of a request about `path`, or of the lookup if that fails. */
async function errnoOf(opcode: number, path: string, ...body: Buffer[]): Promise<number> {
  const node = await nodeIdOf(path).catch((error: Error) => Number(/-\d+$/.exec(error.message)?.[0]));
  return Math.abs(node < 0 ? node : (await fuse.request(opcode, node, Buffer.concat(body))).error);
}

const open = (path: string, flags: number): Promise<number> =>
  errnoOf(FUSE.open, path, encodeUint32s(flags, 0));
const create = (directory: string, name: string, mode = 0o644): Promise<number> =>
  errnoOf(FUSE.create, directory, encodeUint32s(WRITE, mode, 0, 0), names(name));
const rename = async (from: string, name: string, to: string, newName: string): Promise<number> =>
  errnoOf(FUSE.rename, from, encodeUint32s(await nodeIdOf(to), 0), names(name, newName));

function setAttributes(path: string, valid: number, mode = 0): Promise<number> {
  const request = Buffer.alloc(88);
  request.writeUInt32LE(valid, 0);
  request.writeUInt32LE(mode, 68);
  return errnoOf(FUSE.setattr, path, request);
}

test('grants full access to the working directory, and read access to world-readable public files', async () => {
  expect([await open('anna/job/result', WRITE), await create('anna/job', 'new')]).toEqual([0, 0]);
  expect(fs.existsSync(pathOf('anna/job/new'))).toBe(true);
  expect([await open('opt/public', READ), await open('opt/public', WRITE)]).toEqual([0, EROFS]);
  expect([await open('opt/private', READ), await create('opt', 'new')]).toEqual([EACCES, EROFS]);
  expect([await setAttributes('opt/public', SET_SIZE), await setAttributes('opt', SET_MODE)]).toEqual([
    EROFS,
    EROFS,
  ]);
  expect(await errnoOf(FUSE.unlink, 'opt', names('public'))).toBe(EROFS);
  expect(await errnoOf(FUSE.setxattr, 'opt/public', encodeUint32s(0, 0), names('user.mark'))).toBe(EROFS);
});

test('opens a file during its lookup only if a separate request could open the file', async () => {
  createOwned('opt/app/public', 0o644, 'for all\n');
  createOwned('anna/job/keys/secret', 0o644, 'hers\n');
  execFileSync('mkfifo', ['-m', '666', pathOf('anna/job/pipe')]);
  fs.symlinkSync(pathOf('anna/notes'), pathOf('anna/job/link'));
  const isOpened = async (path: string): Promise<boolean> => {
    const request = Buffer.concat([names(basename(path)), Buffer.of(LOOKUP_WANTS_OPEN)]);
    const { body } = await fuse.request(FUSE.lookup, await nodeIdOf(dirname(path)), request);
    return body.length > ENTRY_BYTES;
  };
  for (const path of ['anna/job/result', 'opt/app/public']) expect(await isOpened(path)).toBe(true);
  for (const path of ['opt/private', 'anna/notes', 'anna/job/keys/secret', 'anna/job/pipe', 'anna/job/link'])
    expect([path, await isOpened(path)]).toEqual([path, false]);
});

test('withholds the neighbors of an export below a private directory, and their names', async () => {
  await server.exportPaths(exportOf('WRITABLE', 'anna/.config/app/log'));
  expect(await open('anna/.config/app/log', WRITE)).toBe(0);
  expect([await open('anna/.config/token', READ), await open('anna/notes', READ)]).toEqual([EACCES, EACCES]);
  const directory = await nodeIdOf('anna/.config');
  const { body: handle } = await fuse.request(FUSE.opendir, directory, encodeUint32s(0, 0));
  const request = Buffer.concat([handle.subarray(0, 8), encodeUint32s(0, 0, 4096, 0, 0, 0, 0, 0)]);
  const listing = String((await fuse.request(FUSE.readdirplus, directory, request)).body);
  expect([listing.includes('app'), listing.includes('token')]).toEqual([true, false]);
  createOwned('anna/.config/private-name', 0o644, '');
  createOwned('anna/job/exported-name', 0o644, '');
  await nodeIdOf('anna/job');
  createOwned('anna/job/last-name', 0o644, '');
  const invalidated = async (): Promise<string> => {
    await nodeIdOf('anna');
    return fuse.invalidations.map(({ body }) => String(body)).join();
  };
  expect(await eventually(invalidated, (text) => text.includes('last-name'))).not.toContain('private-name');
});

test("exports only the path to the user's home directory and its ancestors", async () => {
  const granted = await server.exportPaths(exportOf('WRITABLE', 'anna'), exportOf('WRITABLE', '.'));
  expect([await setAttributes('anna', SET_MODE, 0o777), await setAttributes('.', SET_MODE)]).toEqual([
    EROFS,
    EROFS,
  ]);
  expect(fs.statSync(pathOf('anna')).mode & 0o777).toBe(0o700);
  expect([await open('anna/.profile', READ), await open('anna/notes', READ)]).toEqual([EACCES, EACCES]);
  expect(await create('anna', '.bashrc')).toBe(EROFS);
  expect(granted.map(({ access }) => access)).toEqual(['PATH_ONLY', 'PATH_ONLY']);
});

test('exports no directory that contains the home directory through a bind mount', async () => {
  for (const path of ['work', 'work/users']) createOwned(path, 0o755);
  await stopServer();
  execFileSync('mount', ['--bind', pathOf('anna'), pathOf('work/users')]);
  // The server keeps its own copy of the mount.
  await startServer().finally(() => execFileSync('umount', [pathOf('work/users')]));
  const granted = await server.exportPaths(exportOf('WRITABLE', 'work'));
  expect(await open('work/users/.profile', WRITE)).toBe(EACCES);
  expect(granted.map(({ access }) => access)).toEqual(['PATH_ONLY']);
});

describe.each(['/tmp', '/var/tmp', '/dev/shm'])('in %s', (directory) => {
  const nameOf = (suffix: string): string => `${basename(scratch.path)}-${suffix}`;
  const inTemp = (suffix: string): string => `${directory}/${nameOf(suffix)}`;
  const exportDirectory = (): Promise<unknown> => server.exportPaths(exportOf('WRITABLE', directory));

  beforeEach(async () => {
    createOwned(inTemp('ticket'), 0o600, 'secret\n');
    await exportDirectory();
  });
  afterEach(() => {
    for (const name of fs.readdirSync(directory).filter((item) => item.startsWith(nameOf(''))))
      fs.rmSync(`${directory}/${name}`, { recursive: true });
  });

  test("gives no access to the user's other files, even to a compromised server", async () => {
    const [ticket, own] = [nameOf('ticket'), nameOf('own')];
    expect(await create(directory, own)).toBe(0);
    expect([
      await open(inTemp('ticket'), READ),
      await create(directory, ticket),
      await errnoOf(FUSE.unlink, directory, names(ticket)),
      await rename(directory, ticket, directory, nameOf('stolen')),
      await rename(directory, own, directory, ticket),
    ]).toEqual(Array(5).fill(EACCES));
    expect(await errnoOf(FUSE.symlink, directory, names(nameOf('link'), pathOf('anna/notes')))).toBe(EPERM);
    expect(await errnoOf(FUSE.mkdir, directory, encodeUint32s(0o700, 0), names(nameOf('a1b2')))).toBe(0);
    const [pid = ''] = server.home.pids().filter((item) => !isBroker(item));
    const openAt = (path: string): string => injectSyscall(pid, 'openat', AT_FDCWD, path, READ);
    expect([inTemp('own'), inTemp('ticket'), `${inTemp('a1b2')}/../${ticket}`].map(openAt)).toEqual([
      'allowed',
      'ENOENT',
      'ENOENT',
    ]);
    expect(fs.readFileSync(inTemp('ticket'), 'utf8')).toBe('secret\n');
  });

  test("creates no name under which the user's programs look for their state", async () => {
    expect(await create(directory, nameOf(`1${UID}`))).toBe(0);
    for (const name of [nameOf(`u${UID}`), nameOf('anna')]) {
      expect(await create(directory, name)).toBe(EACCES);
      expect(await rename(directory, nameOf(`1${UID}`), directory, name)).toBe(EACCES);
    }
  });

  // For example, npm runs the code in /tmp/node-compile-cache, even as root.
  test('creates a directory or a hidden file only under a name that looks random', async () => {
    const [fixed, hidden] = ['krg-test-v8-cache', '.krg-test-settings'];
    const mkdir = (name: string): Promise<number> =>
      errnoOf(FUSE.mkdir, directory, encodeUint32s(0o755, 0), names(name));
    try {
      expect([
        await mkdir(nameOf('x7k2')),
        await mkdir(nameOf('123456789')),
        await create(directory, nameOf('file')),
      ]).toEqual([0, 0, 0]);
      expect([
        await mkdir(fixed),
        await rename(directory, nameOf('x7k2'), directory, fixed),
        await create(directory, hidden),
        await rename(directory, nameOf('file'), directory, hidden),
      ]).toEqual([constants.errno.EEXIST, EACCES, EACCES, EACCES]);
    } finally {
      for (const name of [fixed, hidden]) fs.rmSync(`${directory}/${name}`, { recursive: true, force: true });
    }
  });

  // A tree has two servers for a moment after each migration, and their brokers do not wait for each other.
  test.each(['source', 'target'])(
    'gives no directory a fixed name while a second server replaces the %s of the rename',
    async (replaced) => {
      const [fixed, planted, spare] = ['krg-test-v8-cache', nameOf('x7k2'), nameOf('y7k2')];
      const second = await startHome({
        uid: UID,
        isRestricted: true,
        userHome: pathOf('anna'),
        treeId: scratch.path.slice(-6),
      });
      const secondFuse = await RawFuse.connect(second.port, second.token);
      await second.exportPaths({ path: directory, access: 'WRITABLE' });
      const [temp, secondTemp] = [await nodeIdOf(directory), await secondFuse.lookupPath(directory)];
      const renameBody = (node: number, from: string, to: string): Buffer =>
        Buffer.concat([encodeUint32s(node, 0), names(from, to)]);
      const mknodBody = (name: string): Buffer =>
        Buffer.concat([encodeUint32s(0o100644, 0, 0, 0), names(name)]);
      const steps: [number, Buffer][] =
        replaced === 'target'
          ? [
              [FUSE.mknod, mknodBody(fixed)],
              [FUSE.unlink, names(fixed)],
            ]
          : [
              [FUSE.rename, renameBody(secondTemp, planted, spare)],
              [FUSE.mknod, mknodBody(planted)],
              [FUSE.unlink, names(planted)],
              [FUSE.rename, renameBody(secondTemp, spare, planted)],
              [FUSE.unlink, names(fixed)],
            ];
      const isPlanted = (): boolean =>
        fs.statSync(`${directory}/${fixed}`, { throwIfNoEntry: false })?.isDirectory() === true;
      try {
        expect(await errnoOf(FUSE.mkdir, directory, encodeUint32s(0o755, 0), names(planted))).toBe(0);
        let isDone = false;
        const replacing = (async (): Promise<void> => {
          for (let round = 0; round < RACE_ROUNDS && !isPlanted(); round++)
            for (const [opcode, body] of steps) await secondFuse.request(opcode, secondTemp, body);
        })().finally(() => (isDone = true));
        while (!isDone) await fuse.request(FUSE.rename, temp, renameBody(temp, planted, fixed));
        await replacing;
        expect(isPlanted()).toBe(false);
      } finally {
        secondFuse.socket.destroy();
        await second.home.end();
        // A refused directory keeps its staging name if the second server has taken the former name.
        const staged = fs
          .globSync(`${directory}/.krg-rename-*`)
          .filter((path) => fs.lstatSync(path, { throwIfNoEntry: false })?.uid === UID);
        for (const path of [`${directory}/${fixed}`, ...staged])
          fs.rmSync(path, { recursive: true, force: true });
      }
    },
    60_000,
  );

  test.each(['rename', 'create', 'mkfifo'])(
    'gets no file with which the user replaces a name during a %s',
    async (operation) => {
      const [name, temp] = [nameOf('report'), await nodeIdOf(directory)];
      const steps: [number, Buffer][] = [
        [
          FUSE.mknod,
          Buffer.concat([encodeUint32s(operation === 'mkfifo' ? 0o10644 : 0o100644, 0, 0, 0), names(name)]),
        ],
        operation === 'rename'
          ? [FUSE.rename, Buffer.concat([encodeUint32s(temp, 0), names(name, name)])]
          : [FUSE.unlink, names(name)],
      ];
      const user = spawn(PYTHON, ['-c', REPLACE_REPEATEDLY, inTemp('report'), String(UID)], {
        stdio: ['ignore', 'ignore', 'inherit'],
      });
      const exit = once(user, 'exit');
      while (user.exitCode === null)
        for (const [opcode, body] of steps) await fuse.request(opcode, temp, body);
      expect(await exit).toEqual([0, null]);
    },
    60_000,
  );

  test("keeps a new file for the tree's later servers, until another program replaces the file", async () => {
    for (const name of ['kept', 'replaced']) expect(await create(directory, nameOf(name))).toBe(0);
    expect(fs.statSync(inTemp('kept'))).toMatchObject({ uid: UID, mode: 0o100644 });
    fs.renameSync(inTemp('ticket'), inTemp('replaced'));
    expect(await open(inTemp('replaced'), READ)).toBe(EACCES);
    for (const [treeId, errno] of [
      [undefined, 0],
      ['another tree', EACCES],
    ] as const) {
      await stopServer();
      await startServer(treeId);
      await exportDirectory();
      expect([await open(inTemp('kept'), WRITE), await open(inTemp('replaced'), READ)]).toEqual([
        errno,
        EACCES,
      ]);
    }
  });
});

test('changes no file before the commit, except for the deleted files that CRIU recreates', async () => {
  const ghostPrefix = `krg-${randomBytes(8).toString('hex')}-`;
  const [ghost, exported] = [`${ghostPrefix}1`, `${basename(scratch.path)}-log`];
  await stopServer();
  await startServer(undefined, true);
  createOwned(`/tmp/${exported}`, 0o644, 'hers\n');
  try {
    await server.exportPaths(exportOf('WRITABLE', 'anna/job'), exportOf('WRITABLE', `/tmp/${exported}`));
    expect(await create('/tmp', ghost)).toBe(0);
    const [job, result] = [await nodeIdOf('anna/job'), await nodeIdOf('anna/job/result')];
    const [temp, ghostNode] = [await nodeIdOf('/tmp'), await nodeIdOf(`/tmp/${ghost}`)];
    await fuse.request(
      FUSE.mkdir,
      temp,
      Buffer.concat([encodeUint32s(0o700, 0), names(`${ghostPrefix}ghosts`)]),
    );
    expect(await create(`/tmp/${ghostPrefix}ghosts`, ghost)).toBe(0);
    const ghostDirectory = await nodeIdOf(`/tmp/${ghostPrefix}ghosts`);
    const exportedNode = await nodeIdOf(`/tmp/${exported}`);
    const handle = (await fuse.request(FUSE.open, result, encodeUint32s(WRITE, 0))).body.subarray(0, 8);
    const changes: [number, number, ...Buffer[]][] = [
      [FUSE.open, result, encodeUint32s(WRITE | fs.constants.O_TRUNC, 0)],
      [FUSE.write, ghostNode, handle, encodeUint32s(0, 0, 4, 0, 0, 0, 0, 0), Buffer.from('evil')],
      [FUSE.setattr, ghostNode, encodeUint32s(SET_SIZE | BY_HANDLE, 0), handle, Buffer.alloc(72)],
      [FUSE.setattr, result, encodeUint32s(SET_MODE, 0), Buffer.alloc(80)],
      [FUSE.create, job, encodeUint32s(WRITE, 0o644, 0, 0), names(ghost)],
      [FUSE.create, temp, encodeUint32s(WRITE, 0o644, 0, 0), names(`${exported}.py`)],
      [FUSE.create, ghostDirectory, encodeUint32s(WRITE, 0o644, 0, 0), names('module.py')],
      [FUSE.mknod, job, encodeUint32s(0o100644, 0, 0, 0), names('node')],
      [FUSE.symlink, job, names('link', ghost)],
      [FUSE.link, temp, encodeUint32s(exportedNode, 0), names(`${ghostPrefix}2`)],
      [FUSE.rename, job, encodeUint32s(job, 0), names('result', 'moved')],
      [FUSE.unlink, job, names('result')],
    ];
    // The requests wait for the commit, so all are sent at once.
    for (const [opcode, node, ...body] of changes) fuse.send(opcode, node, Buffer.concat(body));
    for (const _ of changes) expect(await fuse.receiveError()).toBe(-EROFS);
    expect(fs.readFileSync(pathOf('anna/job/result'), 'utf8')).toBe('hers\n');
    server.home.link.send(FRAME.committed);
    expect(await create('anna/job', 'new')).toBe(0);
  } finally {
    for (const name of [ghost, `${ghostPrefix}2`, `${ghostPrefix}ghosts`, exported, `${exported}.py`])
      fs.rmSync(`/tmp/${name}`, { recursive: true, force: true });
  }
}, 60_000);

test("enters no mount namespace of a user's process that has taken the server's PID", async () => {
  // The socket has root's credentials, and names a process whose mounts any user could have created.
  const script = `import ctypes, os, socket, sys
os.setegid(${CONTROL_GID})
listener = socket.socket(socket.AF_UNIX); listener.bind('\\0' + sys.argv[1].ljust(107, '\\0')); listener.listen()
os.setegid(0); os.set_inheritable(listener.fileno(), True)
os.execvp('unshare', ['unshare', '-rm', 'sh', '-c', 'mount -t tmpfs none /proc; mkdir /proc/view; echo; exec sleep 600'])`;
  const locks = `krg-test-locks-${randomBytes(8).toString('hex')}`;
  const impostor = spawn(PYTHON, ['-c', script, locks], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    await once(impostor.stdout, 'data');
    const request = { locks, user: { uid: UID, gid: UID }, wanted: [] };
    await expect(addExports(resolve(__dirname, '../../native/build'), request)).rejects.toThrow(
      'the file server has exited',
    );
  } finally {
    impostor.kill();
  }
});

test('moves and links no file across the boundary of an export', async () => {
  expect(await rename('anna/job', 'result', 'opt', 'result')).toBe(EXDEV);
  expect(await rename('opt', 'public', 'anna/job', 'public')).toBe(EXDEV);
  expect(await rename('anna', 'job', 'anna', '.config')).toBe(EROFS);
  const file = encodeUint32s(await nodeIdOf('opt/public'), 0);
  expect(await errnoOf(FUSE.link, 'anna/job', file, names('mine'))).toBe(EXDEV);
});

test('exports a file that is open for reading as read-only, until a process writes the file', async () => {
  await server.exportPaths(exportOf('READ_ONLY', 'anna/notes'), exportOf('READ_ONLY', 'opt/private'));
  for (const path of ['anna/notes', 'opt/private'])
    expect([await open(path, READ), await open(path, WRITE)]).toEqual([0, EROFS]);
  await server.exportPaths(exportOf('WRITABLE', 'anna/notes'));
  expect(await open('anna/notes', WRITE)).toBe(0);
});

test('reports a local change to a file that is exported alone', async () => {
  await server.exportPaths(exportOf('READ_ONLY', 'anna/notes'));
  const node = await nodeIdOf('anna/notes');
  fs.appendFileSync(pathOf('anna/notes'), 'more\n');
  const isInvalidated = async (): Promise<boolean> => {
    await nodeIdOf('anna');
    return fuse.invalidations.some((item) => item.code === INVALIDATION.inode && item.node === node);
  };
  expect(await eventually(isInvalidated, Boolean)).toBe(true);
});

test('serves an export inside a private part of a public directory, and nothing else of that part', async () => {
  createOwned('opt/app/job', 0o755);
  createOwned('opt/app/notes', 0o644, 'hers\n');
  fs.chmodSync(pathOf('opt/app'), 0o700);
  expect(await open('opt/app/notes', READ)).toBe(EACCES);
  await server.exportPaths(exportOf('WRITABLE', 'opt/app/job'));
  expect([await create('opt/app/job', 'new'), await open('opt/app/notes', READ)]).toEqual([0, EACCES]);
});

test('withholds the extended attributes and locks of a private file', async () => {
  const script = 'import os, sys\nfor path in sys.argv[1:]: os.setxattr(path, "user.key", b"secret")';
  execFileSync(PYTHON, ['-c', script, pathOf('opt/private'), pathOf('opt/public')]);
  const read = (path: string): Promise<number> =>
    errnoOf(FUSE.getxattr, path, encodeUint32s(100, 0), names('user.key'));
  expect([await read('opt/public'), await read('opt/private')]).toEqual([0, EACCES]);
  expect(await errnoOf(FUSE.setlk, 'opt/private', Buffer.alloc(48))).toBe(EACCES);
});

test.each(['anna/job', 'anna/job/keys'])(
  'starts no server that would miss a hidden path, after the node has made %s unsearchable',
  async (directory) => {
    createOwned('anna/job/keys/secret', 0o644, 'hers\n');
    expect(await setAttributes(directory, SET_MODE, 0)).toBe(0);
    await stopServer();
    await expect(startServer()).rejects.toThrow(`the owner may not search ${pathOf(directory)}.`);
    fs.chownSync(pathOf(directory), 0, 0); // the node cannot restore the mode of another user's directory
    await startServer();
  },
);

test('hides the first missing ancestor of a hidden path', async () => {
  await stopServer();
  fs.rmdirSync(pathOf('anna/job/keys'));
  await startServer();
  await server.exportPaths(exportOf('WRITABLE', 'anna/job'));
  expect(await errnoOf(FUSE.mkdir, 'anna/job', encodeUint32s(0o755, 0), names('keys'))).not.toBe(0);
  createOwned('anna/job/keys', 0o755);
  createOwned('anna/job/keys/secret', 0o644, 'hers\n');
  expect(await rename('anna/job', 'keys', 'anna/job', 'loot')).not.toBe(0);
  expect([await open('anna/job/keys/secret', READ), await create('anna/job', 'new')]).toEqual([EACCES, 0]);
});

test('changes no symbolic link or directory that the lookup of a hidden path crosses', async () => {
  await stopServer();
  fs.renameSync(pathOf('anna/job/keys'), pathOf('anna/job/vault'));
  for (const name of ['links', 'detour']) createOwned(`anna/job/${name}`, 0o755);
  createOwned('anna/job/vault/real', 0o644, 'hers\n');
  fs.symlinkSync(pathOf('anna/job/links/second'), pathOf('anna/job/keys'));
  fs.symlinkSync('../detour/.././vault/', pathOf('anna/job/links/second'));
  fs.symlinkSync('real', pathOf('anna/job/vault/secret'));
  await startServer();
  await server.exportPaths(exportOf('WRITABLE', 'anna/job'));
  for (const link of ['anna/job/keys', 'anna/job/links/second', 'anna/job/vault/secret']) {
    const [directory, name] = [dirname(link), basename(link)];
    expect(await errnoOf(FUSE.readlink, link)).toBe(0);
    expect(await errnoOf(FUSE.unlink, directory, names(name))).toBe(EACCES);
    expect(await rename(directory, name, directory, 'harmless')).toBe(EACCES);
    expect(await rename('anna/job', 'result', directory, name)).toBe(EACCES);
  }
  expect(await rename('anna/job', 'detour', 'anna/job', 'harmless')).toBe(EBUSY);
  expect(await open('anna/job/vault/real', READ)).toBe(EACCES);
});

test('hides the missing target of a symbolic link on a hidden path', async () => {
  await stopServer();
  fs.rmdirSync(pathOf('anna/job/keys'));
  fs.symlinkSync('vault', pathOf('anna/job/keys'));
  await startServer();
  await server.exportPaths(exportOf('WRITABLE', 'anna/job'));
  expect(await errnoOf(FUSE.mkdir, 'anna/job', encodeUint32s(0o755, 0), names('vault'))).toBe(EACCES);
});

test('renames no ancestor of a hidden path, which a checkpoint or a later server would then miss', async () => {
  expect(await rename('anna/job', 'keys', 'anna/job', 'harmless')).toBe(EBUSY);
  expect(await rename('anna/job', 'result', 'anna/job/keys', 'result')).toBe(0);
});

test('rolls back the changes in a temporary directory, and restores no setuid bit', async () => {
  const [kept, added] = ['kept', 'added'].map((suffix) => `${basename(scratch.path)}-${suffix}`) as [
    string,
    string,
  ];
  const tree = { savepoint: 1, pid: 11 };
  createOwned('anna/job/program', 0o6755, 'code');
  createOwned('anna/job/empty', 0o775);
  await server.exportPaths(exportOf('PATH_ONLY', '/tmp'));
  fuse.pid = tree.pid;
  try {
    expect(await create('/tmp', kept)).toBe(0);
    fs.writeFileSync(`/tmp/${kept}`, 'before');
    await server.home.request(FRAME.savepoint, encodeControl('TreeSavepoint', tree));
    for (const name of ['program', 'empty']) await nodeIdOf(`anna/job/${name}`);
    expect(await errnoOf(FUSE.rmdir, 'anna/job', names('empty'))).toBe(0);
    expect([
      await errnoOf(FUSE.unlink, 'anna/job', names('program')),
      await setAttributes(`/tmp/${kept}`, SET_SIZE),
      await errnoOf(FUSE.unlink, '/tmp', names(kept)),
      await create('/tmp', added),
    ]).toEqual([0, 0, 0, 0]);
    await server.home.request(FRAME.rollback, encodeControl('Rollback', { tree }));
    for (const name of ['program', 'empty'])
      expect(fs.statSync(pathOf(`anna/job/${name}`)).mode & 0o7777).toBe(0o755);
    expect([await open(`/tmp/${kept}`, WRITE), fs.existsSync(`/tmp/${added}`)]).toEqual([0, false]);
    expect(fs.readFileSync(`/tmp/${kept}`, 'utf8')).toBe('before');
  } finally {
    for (const name of [kept, added]) fs.rmSync(`/tmp/${name}`, { force: true });
  }
});

test('logs no truncation of a FIFO, on which a rollback would block', async () => {
  const tree = { savepoint: 1, pid: 11 };
  fuse.pid = tree.pid;
  expect(await errnoOf(FUSE.mknod, 'anna/job', encodeUint32s(0o10644, 0, 0, 0), names('fifo'))).toBe(0);
  await server.home.request(FRAME.savepoint, encodeControl('TreeSavepoint', tree));
  expect(await setAttributes('anna/job/fifo', SET_SIZE)).toBe(EINVAL);
  const reply = await server.home.request(FRAME.rollback, encodeControl('Rollback', { tree }));
  expect(decodeControl('RollbackResult', reply).outcome).toBe('ROLLED_BACK');
});

test('kills a server that does not confirm its fence', async () => {
  const { link } = server.home;
  const pids = server.home.pids().map(Number);
  const [supervisor] = identifyProcesses(pids.filter((pid) => readStat(pid)?.pgrp === pid));
  const servers = new FileServers(
    { config: { paths: { state: scratch.path } }, nativeDirectory } as never,
    () => [],
  );
  // The node can block only the user's processes. Root's helpers exit with the server.
  for (const pid of pids) if (readStatus(pid)?.uid === UID) process.kill(pid, 'SIGSTOP');
  try {
    jest.useFakeTimers();
    const fencing = servers['fenceServer']('key', {
      link,
      supervisor,
      user: `${UID}:${UID}:`,
      exportedPaths: [],
    } as never);
    jest.advanceTimersByTime(ROLLBACK_TIMEOUT_MS);
    jest.useRealTimers();
    await expect(fencing).rejects.toThrow('no reply');
    await eventually(
      async () => server.home.pids(),
      (left) => left.length === 0 && link.closed,
    );
  } finally {
    for (const pid of server.home.pids()) process.kill(Number(pid), 'SIGCONT');
  }
});

test("kills no other user's process group that has taken the ID of a server's group", async () => {
  const groups = [0, UID].map((uid) => spawn('sleep', ['60'], { uid, detached: true, cwd: '/' }));
  const servers = new FileServers(
    { config: { paths: { state: scratch.path } }, nativeDirectory } as never,
    () => [],
  );
  const link = { expect: () => Promise.reject(new Error('no reply')), send: () => undefined };
  const exits = groups.map((group) => once(group, 'exit'));
  try {
    for (const supervisor of identifyProcesses(groups.map(({ pid = 0 }) => pid))) {
      const record = { link, supervisor, user: `${UID}:${UID}:`, exportedPaths: [] };
      await expect(servers['fenceServer']('key', record as never)).rejects.toThrow('no reply');
    }
    await exits[1]; // the user's own group, whose timer is the later one
  } finally {
    for (const group of groups) group.kill();
  }
  expect((await Promise.all(exits)).map(([, signal]) => signal as string)).toEqual(['SIGTERM', 'SIGKILL']);
}, 30_000);

describe('deep directories, whose renames would block all path lookups of the home node', () => {
  const MAX_DEPTH = 128;
  const depthOf = (path: string): number => pathOf(path).split('/').length - 1;
  const makeDirectory = (parent: number): Promise<FuseReply> =>
    fuse.request(FUSE.mkdir, parent, Buffer.concat([encodeUint32s(0o755, 0), names('d')]));

  // Returns the number of nested directories that the server creates, up to twice the limit.
  async function nestDirectories(top: number): Promise<number> {
    let count = 0;
    for (let parent = top; count < 2 * MAX_DEPTH; count++) {
      const { error, body } = await makeDirectory(parent);
      if (error !== 0) break;
      parent = Number(body.readBigUInt64LE(0));
    }
    return count;
  }

  test('cannot be created, or used for a rename', async () => {
    const count = await nestDirectories(await nodeIdOf('anna/job'));
    expect(depthOf('anna/job') + count).toBe(MAX_DEPTH + 1);
    const deepest = `anna/job${'/d'.repeat(count)}`;
    createOwned(`${deepest}/file`, 0o644, '');
    expect([
      await rename('anna/job', 'result', deepest, 'result'),
      await rename(deepest, 'file', 'anna/job', 'file'),
      await rename('anna/job', 'result', dirname(deepest), 'result'),
    ]).toEqual([ENAMETOOLONG, ENAMETOOLONG, 0]);
  });

  test('cannot be created below a directory that has left its export', async () => {
    createOwned('anna/job/leaving', 0o755);
    const leaving = await nodeIdOf('anna/job/leaving');
    fs.renameSync(pathOf('anna/job/leaving'), pathOf('anna/left'));
    expect(await nestDirectories(leaving)).toBe(0);
  });
});

test("obeys the kernel's limit on fanotify marks, each of which keeps an inode in memory", () => {
  const FAN_UNLIMITED_MARKS = 0x20;
  const groupFlags = server.home
    .pids()
    .flatMap((pid) => fs.readdirSync(`/proc/${pid}/fdinfo`).map((fd) => `/proc/${pid}/fdinfo/${fd}`))
    .flatMap(
      (path) => /^fanotify flags:(\w+)/m.exec(attempt(() => fs.readFileSync(path, 'utf8')) ?? '')?.[1] ?? [],
    );
  expect(new Set(groupFlags.map((flags) => parseInt(flags, 16) & FAN_UNLIMITED_MARKS))).toEqual(new Set([0]));
});

test.each([
  ['within a session', false],
  ['across sessions', true],
])(
  'pauses %s after marking a directory with many cached entries, which occupies a CPU without preemption',
  async (_, changesSession) => {
    const [ABSENT_NAMES, ROUNDS, TOLERANCE_MS] = [300_000, 10, 30];
    createOwned('anna/job/large', 0o755);
    for (let count = 0; count < ABSENT_NAMES; count++) fs.existsSync(pathOf(`anna/job/large/${count}`));
    const ticksOf = (pid: string): number => {
      const stat = attempt(() => fs.readFileSync(`/proc/${pid}/stat`, 'utf8')) ?? '';
      const times = stat.split(') ')[1]?.split(' ').slice(11, 15) ?? []; // utime, stime, cutime and cstime
      return times.reduce((sum, ticks) => sum + Number(ticks), 0);
    };
    const serverCpuMs = (): number =>
      TICK_MS * server.home.pids().reduce((sum, pid) => sum + ticksOf(pid), 0);
    const [startMs, startCpuMs] = [performance.now(), serverCpuMs()];
    for (let round = 0; round < ROUNDS; round++) {
      fuse.send(FUSE.forget, await nodeIdOf('anna/job/large'), encodeUint64s(1000n));
      await nodeIdOf('anna/job');
      if (changesSession) await startSession(BigInt(100 + round));
    }
    // Other load can only lengthen the elapsed time.
    expect(performance.now() - startMs).toBeGreaterThan(4 * (serverCpuMs() - startCpuMs - TOLERANCE_MS));
  },
  120_000,
);

test('creates no setuid or setgid program', async () => {
  expect(await create('anna/job', 'created', 0o6755)).toBe(0);
  expect(await errnoOf(FUSE.mknod, 'anna/job', encodeUint32s(0o106755, 0, 0, 0), names('node'))).toBe(0);
  expect(await setAttributes('anna/job/result', SET_MODE, 0o6755)).toBe(0);
  for (const name of ['created', 'node', 'result'])
    expect(fs.statSync(pathOf(`anna/job/${name}`)).mode & 0o7777).toBe(0o755);
});

// The entries of an ACL for the owner, the group and others, each with all permissions.
const OPEN_ACL = encodeUint32s(2, ...[0x01, 0x04, 0x20].flatMap((tag) => [(7 << 16) | tag, 0xffffffff]));
const setOpenAcl = (path: string, name = 'system.posix_acl_access'): Promise<number> =>
  errnoOf(FUSE.setxattr, path, encodeUint32s(OPEN_ACL.length, 0), names(name), OPEN_ACL);

test('opens no existing setuid or setgid program to other users through an ACL', async () => {
  const modeAfterAcl = async (mode: number): Promise<number> => {
    const path = `anna/job/program-${mode}`;
    createOwned(path, mode, '');
    await setOpenAcl(path);
    return fs.statSync(pathOf(path)).mode & 0o7777;
  };
  expect([await modeAfterAcl(0o4700), await modeAfterAcl(0o2644), await modeAfterAcl(0o700)]).toEqual([
    0o4700, 0o2644, 0o777,
  ]);
});

function createPrivilegedProgram(path: string): void {
  createOwned(path, 0o700, '');
  // A struct vfs_cap_data of revision 2, with CAP_NET_RAW.
  const capability = 'struct.pack("5I", 0x2000001, 1 << 13, 0, 0, 0)';
  const setCapability = `import os, struct, sys; os.setxattr(sys.argv[1], "security.capability", ${capability})`;
  execFileSync(PYTHON, ['-c', setCapability, pathOf(path)]);
}

test('opens no program with a file capability to other users', async () => {
  const path = 'anna/job/program';
  createPrivilegedProgram(path);
  expect([await setAttributes(path, SET_MODE, 0o777), await setOpenAcl(path)]).toEqual([EPERM, EOPNOTSUPP]);
  expect(fs.statSync(pathOf(path)).mode & 0o7777).toBe(0o700);
});

describe('a file that the node swaps for a newly created file', () => {
  const [removed, swapped] = ['anna/job/removed', 'anna/job/swapped'];
  const tree = { savepoint: 1, pid: 11 };

  /** Sends `request`, and runs `swap` while the server is stopped after its first call of `syscall`. */
  async function swapAfter(
    syscall: string,
    request: () => Promise<unknown>,
    swap: (pid: string) => unknown,
  ): Promise<void> {
    const pids = server.home.pids().filter((pid) => !isBroker(pid));
    const stop = ['-e', `trace=${syscall}`, '-e', `inject=${syscall}:signal=STOP:when=1`];
    const strace = spawn('strace', ['-f', ...stop, '-p', pids.join()]);
    const exited = once(strace, 'exit');
    let trace = '';
    strace.stderr.on('data', (chunk: Buffer) => (trace += chunk.toString()));
    const awaitTrace = (text: string): Promise<string> =>
      eventually(
        () => Promise.resolve(trace),
        (current) => current.includes(text),
      );
    let reply: Promise<unknown>;
    try {
      for (const pid of pids) await awaitTrace(`Process ${pid} attached`);
      reply = request();
      await awaitTrace('stopped by SIGSTOP');
      await swap(pids[0]!);
    } finally {
      strace.kill();
      await exited;
      for (const pid of pids) process.kill(Number(pid), 'SIGCONT');
    }
    await reply;
  }

  /** Returns the mode, the group and the names of the extended attributes of an open file. */
  function accessOf(fd: number): string {
    const script = 'import os; file = os.stat(3); print(oct(file.st_mode), file.st_gid, os.listxattr(3))';
    return execFileSync(PYTHON, ['-c', script], {
      stdio: ['ignore', 'pipe', 'inherit', fd],
      encoding: 'utf8',
    });
  }

  test.each([
    [
      'the mode of a program with a file capability',
      () => {
        createOwned(removed, 0o777, 'code');
        fs.chownSync(pathOf(removed), UID, UID + 1); // a successful chown would drop the capability
        createPrivilegedProgram(swapped);
      },
    ],
    [
      'the group of a group-writable directory',
      () => {
        createOwned(removed, 0o755);
        createOwned(swapped, 0o775);
        fs.chownSync(pathOf(swapped), UID, UID + 1);
      },
    ],
    [
      'the ACL of a directory',
      () => {
        for (const path of [removed, swapped]) createOwned(path, 0o700);
        const setAcl = 'import os, sys; os.setxattr(sys.argv[1], "system.posix_acl_default", os.read(0, 99))';
        execFileSync(PYTHON, ['-c', setAcl, pathOf(removed)], { input: OPEN_ACL });
      },
    ],
  ])('a rollback does not change %s', async (_, createFiles) => {
    createFiles();
    const isDirectory = fs.statSync(pathOf(removed)).isDirectory();
    await using file = await fs.promises.open(pathOf(swapped));
    const before = accessOf(file.fd);
    fuse.pid = tree.pid;
    await server.home.request(FRAME.savepoint, encodeControl('TreeSavepoint', tree));
    await nodeIdOf(removed);
    expect(await errnoOf(isDirectory ? FUSE.rmdir : FUSE.unlink, 'anna/job', names('removed'))).toBe(0);
    await swapAfter(
      isDirectory ? 'mkdirat' : 'copy_file_range',
      () => server.home.request(FRAME.rollback, encodeControl('Rollback', { tree })),
      () => fs.renameSync(pathOf(swapped), fs.globSync(pathOf('anna/job/.krg-undo-*/*'))[0]!),
    );
    expect(accessOf(file.fd)).toBe(before);
  });

  test('a creation in /tmp does not change the mode of a program with a file capability', async () => {
    const name = `${basename(scratch.path)}-new`;
    createPrivilegedProgram(swapped);
    await server.exportPaths(exportOf('PATH_ONLY', '/tmp'));
    const temp = await nodeIdOf('/tmp');
    const payload = Buffer.concat([encodeUint32s(WRITE, 0o577, 0, 0), names(name)]);
    // The broker mounts each entry of /tmp in the view, and would do so for a concurrent rename too.
    const replaceMount = async (pid: string): Promise<void> => {
      const readMounts = (): Promise<string> => fs.promises.readFile(`/proc/${pid}/mountinfo`, 'utf8');
      await eventually(readMounts, (mounts) => mounts.includes(name));
      const paths = [pathOf(swapped), `/tmp/${name}`].map((path) => `/proc/view${path}`);
      execFileSync('nsenter', ['--mount', '--target', pid, 'mount', '-nc', '--bind', ...paths]);
    };
    try {
      await swapAfter('sendto', () => fuse.request(FUSE.create, temp, payload), replaceMount);
      expect(fs.statSync(pathOf(swapped)).mode & 0o7777).toBe(0o700);
    } finally {
      fs.rmSync(`/tmp/${name}`, { force: true });
    }
  });
});

test('lets no other user write a directory, where that user could create symbolic links', async () => {
  const modeOf = (path: string): number => fs.statSync(pathOf(`anna/job/${path}`)).mode & 0o777;
  expect(await setAttributes('anna/job', SET_MODE, 0o777)).toBe(0);
  expect(await errnoOf(FUSE.mkdir, 'anna/job', encodeUint32s(0o777, 0), names('new'))).toBe(0);
  expect([modeOf('.'), modeOf('new')]).toEqual([0o755, 0o755]);
  for (const name of ['system.posix_acl_access', 'system.posix_acl_default'])
    expect([
      await setOpenAcl('anna/job', name),
      await errnoOf(FUSE.removexattr, 'anna/job', names(name)),
    ]).toEqual([EOPNOTSUPP, EOPNOTSUPP]);
});

test("renames no directory that has kept a wide mode under a ghost's name", async () => {
  const [ghost, renamed] = [
    `krg-${randomBytes(8).toString('hex')}-1`,
    `krg-test-${randomBytes(8).readBigUInt64LE()}`,
  ];
  await server.exportPaths({ path: '/tmp', access: 'WRITABLE' });
  try {
    expect(await errnoOf(FUSE.mkdir, '/tmp', encodeUint32s(0o700, 0), names(ghost))).toBe(0);
    expect(await setAttributes(`/tmp/${ghost}`, SET_MODE, 0o777)).toBe(0);
    expect(await rename('/tmp', ghost, '/tmp', renamed)).toBe(EACCES);
  } finally {
    for (const name of [ghost, renamed]) fs.rmSync(`/tmp/${name}`, { recursive: true, force: true });
  }
});

test('changes the group of a directory only if the group cannot write there', async () => {
  const changeGroup = (mode: number): Promise<number> => {
    createOwned(`anna/job/${mode}`, mode);
    fs.chownSync(pathOf(`anna/job/${mode}`), UID, UID + 1);
    const request = Buffer.alloc(88);
    request.writeUInt32LE(SET_GID, 0);
    request.writeUInt32LE(UID, 80);
    return errnoOf(FUSE.setattr, `anna/job/${mode}`, request);
  };
  expect([await changeGroup(0o755), await changeGroup(0o775)]).toEqual([0, EPERM]);
});

describe('symbolic links, which the next job would follow out of the exports', () => {
  const RENAME_EXCHANGE = 2;

  beforeEach(() => {
    for (const path of ['old', 'old/deep', 'plain', 'plain/deep']) createOwned(`anna/job/${path}`, 0o755);
    createOwned('anna/job/plain/deep/file', 0o644, '');
    for (const [target, path] of Object.entries({ '..': 'up', '../..': 'old/deep/top' })) {
      fs.symlinkSync(target, pathOf(`anna/job/${path}`));
      fs.lchownSync(pathOf(`anna/job/${path}`), UID, UID);
    }
  });

  test('creates no link, not even a descending one or from a compromised server', async () => {
    for (const target of [pathOf('anna/notes'), '../notes', 'up/notes'])
      expect(await errnoOf(FUSE.symlink, 'anna/job', names('in', target))).toBe(EPERM);
    for (const pid of server.home.pids()) expect(injectSyscall(pid, 'symlinkat', 0, 0, 0)).toBe('ENOSYS');
  });

  test("moves none of the user's links, alone or with a directory", async () => {
    const [job, link] = [await nodeIdOf('anna/job'), await nodeIdOf('anna/job/up')];
    const exchange = (name: string, other: string): Promise<number> =>
      errnoOf(FUSE.rename2, 'anna/job', encodeUint32s(job, 0, RENAME_EXCHANGE, 0), names(name, other));
    const results = [
      await errnoOf(FUSE.link, 'anna/job', encodeUint32s(link, 0), names('in')),
      await rename('anna/job', 'up', 'anna/job', 'out'),
      await rename('anna/job/old', 'deep', 'anna/job', 'deep'),
      await rename('anna/job', 'old', 'anna/job', 'new'),
      await exchange('result', 'up'),
      await exchange('plain', 'old'),
    ];
    expect(results).toEqual(results.map(() => EPERM));
    // The node can take the permissions that the search for links needs.
    for (const mode of [0o300, 0o600]) {
      expect(await setAttributes('anna/job/old/deep', SET_MODE, mode)).toBe(0);
      expect(await rename('anna/job', 'old', 'anna/job', 'new')).toBe(EPERM);
    }
    expect(await exchange('plain', 'result')).toBe(0);
    expect(await rename('anna/job', 'result', 'anna/job/old', 'plain')).toBe(0);
    expect(await errnoOf(FUSE.unlink, 'anna/job', names('up'))).toBe(0);
  });
});

test('rejects lock ranges that would overflow', async () => {
  const request = Buffer.concat([encodeUint64s(0n, 1n, 2n ** 63n + 5n, 7n), encodeUint32s(0, 1, 0, 0)]);
  const reversed = Buffer.concat([encodeUint64s(0n, 1n, 9n, 5n), encodeUint32s(0, 1, 0, 0)]);
  for (const opcode of [FUSE.setlk, FUSE.getlk])
    for (const body of [request, reversed])
      expect(await errnoOf(opcode, 'anna/job/result', body)).toBe(EINVAL);
});

test('limits the lock ranges of all owners together, including those that unlocking splits off', async () => {
  const [READ_LOCK, UNLOCK, END] = [0, 2, 2n ** 63n - 1n];
  const node = await nodeIdOf('opt/public');
  const lock = async (owner: number, type: number, start: bigint, end = start): Promise<number> => {
    const body = [encodeUint64s(0n, BigInt(owner), start, end), encodeUint32s(type, 1, 0, 0)];
    return Math.abs((await fuse.request(FUSE.setlk, node, Buffer.concat(body))).error);
  };
  // Applies `type` to every second byte, and returns the number of requests that succeed.
  const countAccepted = async (firstOwner: number, type: number): Promise<number> => {
    let count = 0;
    while (count < 5000 && (await lock(firstOwner + (count % 64), type, BigInt(2 * count + 1))) === 0)
      count++;
    return count;
  };
  for (let owner = 0; owner < 64; owner++) await lock(owner, READ_LOCK, 0n, END);
  expect(await countAccepted(64, READ_LOCK)).toBe(4096 - 64);
  expect(await countAccepted(0, UNLOCK)).toBe(4096);
  expect(await lock(200, READ_LOCK, 0n)).toBe(ENOLCK);
  for (let owner = 0; owner < 64; owner++) expect(await lock(owner, UNLOCK, 0n, END)).toBe(0);
  expect(await lock(200, READ_LOCK, 0n)).toBe(0);
}, 300_000);

test('starts one process per program that the node claims to execute, and only a few in all', async () => {
  const EXECUTE = 0o40; // __FMODE_EXEC
  const programOf = (pid: string): string => attempt(() => fs.readlinkSync(`/proc/${pid}/exe`)) ?? '';
  const holders = (): string[] =>
    fs.readdirSync('/proc').filter((pid) => programOf(pid).includes(pathOf('anna/job')));
  const programs = Array.from({ length: 40 }, (_, index) => `anna/job/program-${index}`);
  for (const path of programs) createOwned(path, 0o755, '\x7fELF');
  for (const _ of programs) expect(await open('anna/job/program-0', EXECUTE)).toBe(0);
  expect(holders()).toHaveLength(1);
  for (const path of programs) expect(await open(path, EXECUTE)).toBe(0);
  expect(holders()).toHaveLength(16);
});

test('exports only the held file, and not a file with the same path and inode number', async () => {
  createOwned('anna/netrc', 0o600, 'secret\n');
  const files = new UserFiles(NATIVE_DIRECTORY);
  const [found] = await files.follow([pathOf('anna/netrc')]).finally(() => files.close());
  const { dev = 0, inode = 0, uniqueId = '' } = found ?? {};
  const exportWith = (held: { dev: number; uniqueId: string }): Promise<unknown> =>
    server.exportPaths({ ...exportOf('READ_ONLY', 'anna/netrc'), inode: String(inode), held });
  expect(await exportWith({ dev: dev + 1, uniqueId })).toEqual([]);
  expect(await exportWith({ dev, uniqueId: `${uniqueId}0` })).toEqual([]);
  expect(await open('anna/netrc', READ)).toBe(EACCES);
  expect(await exportWith({ dev, uniqueId })).toEqual([
    { ...exportOf('READ_ONLY', 'anna/netrc'), inode: String(inode) },
  ]);
  expect(await open('anna/netrc', READ)).toBe(0);
});

test('gives the next node only the same inodes, whatever the previous node has put in their place', async () => {
  createOwned('anna/job/output', 0o755);
  createOwned('anna/job/input', 0o755);
  createOwned('anna/job/input/token', 0o644, '');
  const paths = ['anna/job/output', 'anna/job/input/token', 'anna/job/result'];
  const inherited = await server.exportPaths(...paths.map((path) => exportOf('WRITABLE', path)));
  for (const name of ['output', 'input']) {
    await rename('anna/job', name, 'anna/job', `old-${name}`);
    fs.symlinkSync('../.config', pathOf(`anna/job/${name}`));
  }
  await rename('anna/job', 'result', 'anna/job', 'old-result');
  createOwned('anna/job/result', 0o600, 'a new secret\n');
  await stopServer();
  await startServer();
  const granted = await server.exportPaths(
    ...inherited,
    ...inherited.slice(0, 2).map((item) => ({ ...item, inode: undefined })),
  );
  expect([await open('anna/.config/token', READ), await open('anna/job/result', READ)]).toEqual([
    EACCES,
    EACCES,
  ]);
  expect(granted).toEqual([]);
});

test.each([
  ['a public directory', 'opt', 'app'],
  ['the parent of a hidden path', 'anna/job', 'keys'],
])('changes nothing in %s whose node ID replaces a forgotten ID', async (_target, parentPath, name) => {
  const everything = encodeUint64s(2n ** 60n);
  createOwned('anna/job/decoy', 0o755);
  createOwned('anna/job/payload', 0o644, '');
  const [job, parent] = [await nodeIdOf('anna/job'), await nodeIdOf(parentPath)];
  const lookUp = async (directory: number, child: string): Promise<number> =>
    (await fuse.request(FUSE.lookup, directory, names(child))).body.readUInt32LE();
  const target = pathOf(`${parentPath}/${name}/secret`);
  for (let round = 0; round < 1000 && !fs.existsSync(target); round++) {
    const decoy = await lookUp(job, 'decoy');
    fuse.socket.cork();
    fuse.send(FUSE.rename, job, Buffer.concat([encodeUint32s(decoy, 0), names('payload', 'secret')]));
    fuse.send(FUSE.forget, decoy, everything);
    const found = lookUp(parent, name);
    fuse.socket.uncork();
    fuse.send(FUSE.forget, await found, everything);
    if (fs.existsSync(pathOf('anna/job/decoy/secret')))
      await rename('anna/job/decoy', 'secret', 'anna/job', 'payload');
  }
  expect(fs.existsSync(target)).toBe(false);
});

test('still obeys the agent while the untrusted node does not read', async () => {
  createOwned('anna/job/large', 0o644, 'x'.repeat(2 ** 20));
  const node = await nodeIdOf('anna/job/large');
  const { body: handle } = await fuse.request(FUSE.open, node, encodeUint32s(READ, 0));
  const request = Buffer.concat([handle.subarray(0, 8), encodeUint32s(0, 0, 2 ** 20, 0, 0, 0, 0, 0)]);
  fuse.socket.pause();
  for (let count = 0; count < 30; count++) fuse.send(FUSE.read, node, request);
  await server.exportPaths(exportOf('WRITABLE', 'anna/notes'));
  // A blocked server would have replied only after the stalled connection had timed out.
  fuse.socket.resume();
  expect(await open('anna/notes', WRITE)).toBe(0);
});

test('leaves a compromised server no path to other files', async () => {
  const neighbor = spawn('sleep', ['600'], { uid: UID, gid: UID, cwd: '/' });
  const [pid = ''] = server.home.pids().filter((item) => !isBroker(item));
  const openAt = (path: string): string => injectSyscall(pid, 'openat', AT_FDCWD, path, READ);
  try {
    expect(openAt(pathOf('anna/job/result'))).toBe('allowed');
    expect([openAt(pathOf('anna/notes')), openAt(`..${pathOf('anna/notes')}`)]).toEqual(['ENOENT', 'ENOENT']);
    expect(openAt(`${neighbor.pid}/root${pathOf('anna/notes')}`)).toBe('EACCES');
  } finally {
    neighbor.kill();
  }
});

test("gives UID 0 no capabilities in the server's user namespace", () => {
  const [pid = ''] = server.home.pids().filter((item) => !isBroker(item));
  const service = `setpriv --bounding-set=-all nsenter --user=/dev/stdin true </proc/${pid}/ns/user`;
  expect(spawnSync('sh', ['-c', service], { encoding: 'utf8' }).stderr).toMatch(/Operation not permitted/);
});
