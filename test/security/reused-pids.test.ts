// Security tests for the moments between root's inspection of a user's process and root's action on that
// process. The user may have given the PID to another process, or changed the credentials. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, copyFileSync, existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { lmdbHandoverArgs } from '../../agent/migration/source/lmdb-locks';
import { RemoteTrees } from '../../agent/migration/trees/remote-trees';
import { PrecopyHelper } from '../../agent/platform/criu/precopy-helper';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { readHardLimits } from '../../agent/platform/linux/proc/hard-limits';
import { isDeputy, readStat } from '../../agent/platform/linux/proc/proc';
import { isUnchanged, refSuffix, type ProcessRef } from '../../agent/platform/linux/proc/process-ref';
import { PreExecMigrations } from '../../agent/scheduling/remote-exec/pre-exec-migrations';
import { RemoteExec } from '../../agent/scheduling/remote-exec/remote-exec';
import { ATTACKER } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/migration';

const native = join(__dirname, '../../native/build');
// Holds a UDP socket as descriptor 9, and becomes the attacker's process after a line of input.
const PROGRAM = `import ctypes, os, socket, time
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); os.dup2(udp.fileno(), 9)
print(flush=True); input()
os.setgid(${ATTACKER}); os.setuid(${ATTACKER}); ctypes.CDLL(None).prctl(4, 1); print(flush=True); time.sleep(600)`;
let victim: ChildProcess;
let pid: number;
let startTicks: number;

const nextLine = (): Promise<unknown> => once(victim.stdout as NodeJS.ReadableStream, 'data');

beforeEach(async () => {
  victim = spawn('python3', ['-c', PROGRAM]);
  await nextLine();
  pid = victim.pid ?? 0;
  startTicks = readStat(pid)?.startTicks ?? 0;
});

afterEach(() => void victim.kill('SIGKILL'));

test('krg-inject leaves alone a process with another start time or other credentials', () => {
  const group = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '';
  const mount = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1] ?? '';
  const inject = (start: number, owner: string): string =>
    spawnSync(join(native, 'krg-inject'), [
      ...['--pid', String(pid), '--start', String(start), '--owner', owner],
      ...['--procs', join(mount, group, 'cgroup.procs'), '--exec', join(native, 'krg-deputy')],
      ...['--env', `KRG_DEPUTY=${pid}`, '--env', `KRG_ADDRESS=krg-test-${pid}`, '--', 'victim'],
    ]).stderr.toString();
  expect(inject(startTicks - 1, '0:0')).toContain('has exited');
  expect(inject(startTicks, `${ATTACKER}:0`)).toContain('have changed');
  expect(inject(startTicks, `0:${ATTACKER}`)).toContain('have changed');
  expect(isDeputy(pid)).toBe(false);
  expect(inject(startTicks, '0:0')).toBe('');
  expect(isDeputy(pid)).toBe(true);
});

test.each([
  ['krg-user-files', ['disconnect', 'PID:9REF']],
  ['krg-user-files', ['options', 'PID:9REF', '']],
  ['krg-user-files', ['connect', '/proc/self/ns/net', 'PID:9:rREF', '', '']],
  ['krg-user-files', ['append', 'PID:9REF']],
  ['krg-user-files', ['lock-shared', 'PID:PID:9REF']],
  ['krg-resume-wait', ['PIDREF']],
])('%s %j rejects another start time or other credentials', (program, args) => {
  const run = (start: number, uid: number): number | null =>
    spawnSync(
      join(native, program),
      args.map((arg) => arg.replaceAll('PID', String(pid)).replace('REF', `@${start}/${uid}`)),
    ).status;
  expect([run(startTicks - 1, 0), run(startTicks, ATTACKER), run(startTicks, 0)]).toEqual([1, 1, 0]);
});

test('hands over no LMDB lock of a process that left the tree before the freeze', () => {
  const holders = [7, 8].map((id) => ({
    pid: id,
    outerPid: id,
    startTicks: 55,
    uid: 9,
    fd: { fd: 3, inode: id },
  }));
  const frozen = new Map([[8, { outerPid: 8, startTicks: 55, uid: 9 }]]);
  expect(lmdbHandoverArgs(holders as never, frozen)).toEqual(['8:3:8:2@55/9']);
});

test('leaves a later holder of the PID in its own cgroup, even if the PID changes hands during the move', () => {
  const cgroups = new Cgroups();
  const origin = cgroups.pathOf(pid) ?? '';
  const freezer = join(origin, `krg-test-${pid}`);
  mkdirSync(freezer);
  try {
    for (const starts of [[startTicks - 1], [startTicks, startTicks - 1]]) {
      const expected = {
        outerPid: pid,
        get startTicks() {
          return starts.shift() ?? 0;
        },
      };
      expect(Cgroups.tryAdd(freezer, expected)).toBe(false);
      expect(cgroups.pathOf(pid)).toBe(origin);
    }
    expect(Cgroups.tryAdd(freezer, { outerPid: pid, startTicks })).toBe(true);
    expect(Cgroups.membersOf(freezer)).toEqual([{ outerPid: pid, startTicks }]);
  } finally {
    Cgroups.add(origin, pid);
    Cgroups.remove(freezer);
  }
});

test("records no hard limits of a process that is not the user's", () => {
  const processes = [{ outerPid: pid, stat: { startTicks } }];
  const credentials = { uid: ATTACKER, gid: ATTACKER, groups: [], bounding: 0 };
  expect(new Set(readHardLimits(processes, { kind: 'user', credentials }))).toEqual(new Set([0]));
  expect(new Set(readHardLimits(processes, { kind: 'root' })).size).toBeGreaterThan(1);
});

describe('a process that executes a setuid program', () => {
  // Fills 64 MiB at a fixed address with the first argument, and executes the remaining arguments on request.
  const FILL = `import ctypes, os, sys; os.setresuid(*[os.getuid()] * 3); at = ctypes.c_void_p(1 << 45)
ctypes.CDLL(None).mmap(at, 64 << 20, 3, 0x32, -1, 0); ctypes.memmove(at, sys.argv[1].encode() * (8 << 20), 64 << 20)
print(flush=True); input(); os.execv(sys.argv[2], sys.argv[2:])`;
  const scratch = scratchDirectory();
  const output = { directory: scratch.path, skipFile: join(scratch.path, 'skip') };
  let ref: ProcessRef & { pid: number };
  const startPrecopy = (): Promise<PrecopyHelper> =>
    PrecopyHelper.start(
      { nativeDirectory: native },
      [{ ...ref, thread: { tid: ref.pid, asleepMs: 0 } }],
      output,
    );
  const execute = (): Promise<unknown> => {
    victim.stdin?.write('\n');
    return nextLine();
  };

  beforeEach(async () => {
    const python = join(scratch.path, `python-${pid}`);
    chmodSync(scratch.path, 0o755);
    copyFileSync('/usr/bin/python3', python);
    chmodSync(python, 0o4755);
    victim.kill('SIGKILL');
    const args = ['-c', FILL, 'harmless', python, '-c', FILL, 'A SECRET'];
    victim = spawn('/usr/bin/python3', args, { uid: ATTACKER, gid: ATTACKER, cwd: '/', env: {} });
    await nextLine();
    pid = victim.pid ?? 0;
    ref = { pid, outerPid: pid, startTicks: readStat(pid)?.startTicks ?? 0, uid: ATTACKER };
  });
  afterAll(() => scratch.remove());

  test("during a pre-copy round adds none of that program's memory to the round", async () => {
    const precopy = await startPrecopy();
    const helperPid = Number(execFileSync('pgrep', ['-f', `krg-precopy ${scratch.path} `]));
    const pages = join(scratch.path, '1', `pages-${pid}.img`);
    const round = precopy.copyRound();
    while (!existsSync(pages) || statSync(pages).size === 0) await nextTurn();
    process.kill(helperPid, 'SIGSTOP');
    await execute();
    process.kill(helperPid, 'SIGCONT');
    await round.finally(() => precopy.stop());
    const copied = readFileSync(pages);
    expect([copied.includes('harmless'), copied.includes('A SECRET')]).toEqual([true, false]);
  });

  test('gives root neither its memory nor its descriptors, even after dropping the privileges', async () => {
    await execute();
    await expect(startPrecopy()).rejects.toThrow('has changed its credentials');
    const append = spawnSync(join(native, 'krg-user-files'), ['append', `${pid}:1${refSuffix(ref)}`]);
    expect(append.stderr.toString()).toContain('has changed its credentials');
    expect(isUnchanged(ref)).toBe(false);
  });
});

test.each([
  ["a later holder of a deputy's PID", 1, { kind: 'root' }],
  ['a deputy that has become root', 0, { kind: 'user', credentials: { uid: ATTACKER } }],
])("neither kills %s nor launches it into the deputy's record", async (_title, ticksEarlier, owner) => {
  const scratch = scratchDirectory();
  const peers = { name: () => 'n2', call: () => new Promise(() => undefined) };
  const remoteTrees = new RemoteTrees(
    scratch.path,
    {} as never,
    () => false,
    {} as never,
    peers as never,
    { remote_timeout_s: 60 },
    { add: () => undefined } as never,
    {} as never,
    () => false,
  );
  try {
    const record = {
      pid,
      pids: [pid],
      channels: [],
      owner,
      startTicks: { [pid]: startTicks - ticksEarlier },
    };
    const tree = remoteTrees.commit(record as never);
    const program = { facts: { process: { pid } }, program: {} };
    const launch = new RemoteExec({ remoteTrees } as never).launch(
      program as never,
      {} as never,
      {} as never,
    );
    expect(await launch).toMatchObject({ code: 'launch-pid-in-use' });
    tree.emit('gone', 'the test says so');
    victim.kill('SIGTERM');
    expect(await once(victim, 'exit')).toEqual([null, 'SIGTERM']);
  } finally {
    scratch.remove();
  }
});

test('applies the --lock of a migrated krgrun to no other program', async () => {
  const scratch = scratchDirectory();
  const changeCapabilities = jest.fn(() => Promise.resolve({}));
  const migrations = new PreExecMigrations(
    { config: { paths: { state: scratch.path } } } as never,
    { migrateAs: () => Promise.resolve(undefined) },
    { changeCapabilities },
    () => false,
  );
  const client = { onceClosed: (callback: () => void) => callback(), end: () => undefined };
  const request = { pid, locked: true, caller: { uid: ATTACKER, gid: ATTACKER } };
  migrations.start(client as never, request as never, { outerPid: pid, stat: { startTicks } } as never, 'n2');
  await nextTurn();
  scratch.remove();
  expect(changeCapabilities).not.toHaveBeenCalled();
});

test("serves no environment of root's to the user who owns the process after the read", async () => {
  const read = async (name: string): Promise<Buffer[]> => {
    const text = readFileSync(`/proc/${pid}/${name}`);
    if (name === 'environ') {
      victim.stdin?.write('\n');
      await nextLine();
    }
    return [name === 'environ' ? Buffer.from('SECRET=1') : text];
  };
  const listed = { pid, outerPid: pid, kind: 'local', schedstat: '', stat: readStat(pid) };
  const source = new ViewSource(
    {
      table: { refreshChanged: () => undefined, byOuterPid: () => undefined },
      files: { procMemory: { read } },
      tasks: { cpuMsOf: () => undefined },
      peers: { self: { id: 1 } },
    } as never,
    {
      visibleProcesses: () => [listed],
      clusterPid: () => pid,
      parentPid: () => 1,
      waitReasonOf: () => undefined,
    } as never,
  );
  const { rows } = await source.snapshot(['environ']);
  expect(rows).toHaveLength(1);
  expect(Buffer.concat(rows).includes('SECRET=1')).toBe(false);
});
