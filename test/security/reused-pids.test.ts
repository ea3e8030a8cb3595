// Security tests for the moments between root's inspection of a user's process and root's action on that
// process. The user may have given the PID to another process, or changed the credentials. Needs no lab.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { lmdbHandoverArgs } from '../../agent/migration/source/lmdb-locks';
import { RemoteTrees } from '../../agent/migration/trees/remote-trees';
import { isDeputy, readStat } from '../../agent/platform/linux/proc/proc';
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

test('krg-user-files takes no socket from a process with another start time', () => {
  const disconnect = (start: number): string =>
    spawnSync(join(native, 'krg-user-files'), ['disconnect', `${pid}:9@${start}`]).stderr.toString();
  expect(disconnect(startTicks - 1)).toContain('No such process');
  expect(disconnect(startTicks)).toBe('');
});

test('hands over no LMDB lock of a process that left the tree before the freeze', () => {
  const holders = [7, 8].map((id) => ({ pid: id, outerPid: id, fd: { fd: 3, inode: id } }));
  const frozen = [{ pid: 8, outerPid: 8, stat: { startTicks: 55 } }];
  expect(lmdbHandoverArgs(holders as never, frozen as never)).toEqual(['8:3:8:2@55']);
});

test("neither kills a later holder of a deputy's PID nor launches it into the deputy's record", async () => {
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
    const record = { pid, pids: [pid], channels: [], startTicks: { [pid]: startTicks - 1 } };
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
