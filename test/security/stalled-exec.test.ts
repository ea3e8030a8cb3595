// Tests that a process which waits inside execve(2) cannot block the agent's main thread. The process holds a
// kernel lock that some of its files in /proc need. Needs no lab.
import { execFileSync, spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { readTreeCredentials } from '../../agent/migration/preflight/confinement';
import { DescriptorIndex } from '../../agent/migration/preflight/descriptor-index';
import { gatherTreeFacts } from '../../agent/migration/preflight/large-trees';
import { TaskHost } from '../../agent/migration/tasks/task-host';
import {
  describeConfinement,
  readSecurityContext,
  type SecurityContext,
} from '../../agent/platform/linux/proc/confinement';
import {
  limitWaitsForExec,
  loadProcReader,
  readStatusFile,
} from '../../agent/platform/linux/proc/exec-locked-entries';
import {
  listPids,
  readFdAccess,
  readFdLinks,
  readProcLink,
  readStat,
  readStatusText,
} from '../../agent/platform/linux/proc/proc';
import { wasStartedByUser } from '../../agent/platform/linux/proc/process-ref';
import { readIoBytes, readThreadSyscall } from '../../agent/platform/linux/proc/threads';
import { VIEW_FILES, VIEW_LINKS } from '../../agent/platform/linux/proc/view-files';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { ProcMemoryReader } from '../../agent/platform/native/proc-memory-reader';
import { SecurityLabels } from '../../agent/platform/native/security-labels';
import { UserFiles } from '../../agent/platform/native/user-files';
import { refusal } from '../../proto/errors';
import { eventually } from '../helpers/eventually';
import { compileFixture, scratchDirectory } from '../helpers/migration';
import { loadReadFunction } from '../helpers/proc-reader';
import { createProcessTable } from '../helpers/process-table';

jest.setTimeout(120_000);

// Prints the PID of the process, and again once a byte on stdin has caused the stall. Ends the stall at SIGTERM, or
// after 60 s if the test itself is blocked.
const PROGRAM = `import signal, subprocess, sys
server = subprocess.Popen([sys.argv[1], sys.argv[3]], stdout=subprocess.PIPE); server.stdout.readline()
stalled = subprocess.Popen([sys.argv[2], sys.argv[3], str(server.pid), 'wait'])
signal.signal(signal.SIGTERM, lambda *_: server.kill()); signal.signal(signal.SIGALRM, lambda *_: server.kill())
signal.alarm(60); server.wait(); stalled.wait()`;
const NATIVE_DIRECTORY = join(__dirname, '../../native/build');

const scratch = scratchDirectory();
const files = new UserFiles(NATIVE_DIRECTORY);
// Returns a reader whose timeouts do not affect the other tests.
const newReader = (): ProcMemoryReader => new ProcMemoryReader((...args) => files['readProcFiles'](...args));

const readers = (): number[] =>
  listPids().filter(
    (pid) => readStat(pid)?.ppid === process.pid && readStat(pid)?.comm === 'krg-proc-reader',
  );

afterAll(() => (files.close(), scratch.remove()));

describe('a process that waits inside execve', () => {
  let parent: ChildProcessByStdio<Writable, Readable, null>;
  let pid = 0;
  let before: NodeProcess;
  const table = createProcessTable(NATIVE_DIRECTORY, 1);
  const logged: number[] = [];
  const isStalled = (): boolean => readStatusText(pid)?.includes('State:\tD') === true;

  beforeAll(async () => {
    const mountPoint = join(scratch.path, 'far');
    writeFileSync(mountPoint, '');
    const programs = ['silent-fs', 'stalled-exec'].map((name) => compileFixture(name, scratch.path));
    parent = spawn('unshare', ['--mount', 'python3', '-c', PROGRAM, ...programs, mountPoint], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    pid = Number(String(await once(parent.stdout, 'data')));
    loadProcReader(NATIVE_DIRECTORY, (stalled) => logged.push(stalled));
    limitWaitsForExec();
    table.setGuestNamespace(readProcLink(pid, 'ns/pid') ?? ''); // makes every process a guest
    table.refresh();
    before = table.byOuterPid(pid) as NodeProcess;
    parent.stdin.write('\n');
    await once(parent.stdout, 'data');
    await eventually(() => Promise.resolve(isStalled()), Boolean);
  });

  afterAll(async () => {
    parent.stdin.end();
    parent.kill();
    if (parent.exitCode === null) await once(parent, 'exit');
  });

  // The read of auxv waits on every kernel. Afterward, the reader treats all entries as blocked, so the other tests
  // also cover a kernel such as 6.12, on which stat and the links wait too.
  test('does not block a read of its auxiliary vector, and is logged once', () => {
    expect([wasStartedByUser(pid, 0), wasStartedByUser(pid, 0), isStalled()]).toEqual([false, false, true]);
    expect(logged).toEqual([pid]);
    expect(wasStartedByUser(process.ppid, 0)).toBe(true);
  });

  test('does not pass for a program that root has executed', async () => {
    expect((await readTreeCredentials(files, [before])).reason?.code).toBe('stalled-in-execve');
  });

  test("has no readable descriptors, whereas other processes' descriptors stay readable", () => {
    expect([readFdLinks(pid), readFdAccess(pid, 1)]).toEqual([[], { reads: false, writes: false }]);
    const file = openSync('/dev/null', 'w');
    const [links, access] = [readFdLinks(process.pid), readFdAccess(process.pid, file)];
    closeSync(file);
    expect(links).toContainEqual({ fd: file, link: '/dev/null' });
    expect(access).toEqual({ reads: false, writes: true });
  });

  test('does not delay the connections to helpers', async () => {
    const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
    const connect = jest.spyOn(sockets as unknown as { connect: () => void }, 'connect');
    await expect(sockets.open('deputy', '1', { outerPid: pid, tries: 2 })).rejects.toThrow(
      'is not listening',
    );
    expect(connect).not.toHaveBeenCalled();
  });

  test('costs one reader, however often the process is read', () => {
    for (let count = 0; count < 100; count++)
      expect([readIoBytes(pid), readThreadSyscall(pid, pid)]).toEqual([undefined, undefined]);
    expect(readers()).toHaveLength(2); // the abandoned reader and its successor
  });

  // A blocked last close outlasts its process. An ordinary directory stands in for that process's /proc/PID.
  test('does not make a later holder of the PID count as stalled', () => {
    const [read, directory, buffer] = [loadReadFunction(), join(scratch.path, '7'), Buffer.alloc(1 << 20)];
    const isReadable = (): boolean => read(directory, '/proc/uptime', 0, buffer) !== false;
    mkdirSync(directory);
    expect([read(directory, `/proc/${pid}/auxv`, 0, buffer), isReadable()]).toEqual([false, false]);
    renameSync(directory, `${directory}.exited`);
    mkdirSync(directory);
    expect([isReadable(), isStalled()]).toEqual([true, true]);
  });

  test('does not occupy the thread pool if the process is a task', () => {
    const send = jest.fn();
    const task = { processId: pid, usage: { cpuMs: 0, atMs: 0 } };
    const host = Object.assign(Object.create(TaskHost.prototype) as object, {
      hosted: new Map([[task, send]]),
    });
    (host as unknown as TaskHost).reportUsage();
    // Only a read that bypasses the pool can have finished by now.
    expect([send.mock.calls, isStalled()]).toEqual([[[expect.objectContaining({ kind: 'figures' })]], true]);
  });

  test('passes neither for an exited process nor for a local process', () => {
    table.refresh();
    const { startTicks, ppid } = before.stat;
    expect(table.byOuterPid(pid)).toMatchObject({ kind: 'guest', stat: { startTicks, ppid, state: 'D' } });
    expect(readProcLink(pid, 'fd/1')).toBe(`stalled:[${pid}]`);
    table.invalidate(pid);
    table.refresh();
    expect([table.byOuterPid(pid), isStalled()]).toEqual([undefined, true]);
  });

  test("is named in the refusal for its user's other trees", async () => {
    const root = table.byOuterPid(parent.pid ?? 0) as NodeProcess;
    const index = new DescriptorIndex({ table, files });
    const context = {
      table,
      index,
      files,
      reference: 'self',
      record: () => undefined,
      nodeName: String,
    } as const;
    const { reason } = await gatherTreeFacts(root, context, undefined);
    expect([reason, isStalled()]).toEqual([refusal('stalled-in-execve', { pid }), true]);
  });

  test('does not block the check of a caller', async () => {
    const [context, own] = [pid, process.pid].map(readSecurityContext) as [SecurityContext, SecurityContext];
    expect(describeConfinement('list', { ...context, uid: 0 }, own.namespaces, own)).toBeDefined();
    const labels = new SecurityLabels(newReader(), 'unconfined');
    expect(await labels.probe([{ outerPid: pid, uid: 0 }])).toEqual([
      { error: expect.any(String) as string },
    ]);
    expect(isStalled()).toBe(true);
  });

  test('does not block the cluster-wide /proc', async () => {
    const source = Object.assign(Object.create(ViewSource.prototype) as object, {
      agent: { files: { procMemory: newReader() } },
    }) as unknown as ViewSource;
    for (const name of ['status', ...VIEW_FILES, ...VIEW_LINKS]) {
      await source['readText']({ outerPid: pid, uid: 0 } as never, pid, name);
      expect([name, isStalled()]).toEqual([name, true]);
    }
  });

  test('reaps the abandoned reader when the stall ends', async () => {
    parent.kill();
    await once(parent, 'exit');
    await eventually(
      () => Promise.resolve(readers()),
      (pids) => pids.length === 1,
    );
    expect([readStat(pid), readProcLink(pid, 'exe')]).toEqual([undefined, undefined]);
  });
});

test.each(['SIGKILL', 'SIGSTOP'])('reads on after root has sent %s to krg-proc-reader', (signal) => {
  loadProcReader(NATIVE_DIRECTORY, jest.fn());
  for (const pid of readers()) process.kill(pid, signal);
  expect(readProcLink(process.pid, 'exe')).toBe(process.execPath);
});

// The reader of a status frees the address space if the process exits meanwhile, which a FUSE server can block.
test('leaves the read of a status to krg-proc-reader', () => {
  loadProcReader(NATIVE_DIRECTORY, jest.fn());
  expect(readStatusFile('/proc/self')).toMatch(/^Name:\tkrg-proc-reader\n/);
  expect(() => readStatusFile('/proc/0')).toThrow('ENOENT');
});

// A file that is mounted over the label stands in for AppArmor, which the kernel may lack.
test.each([
  ['unconfined\n', undefined],
  ['firefox (enforce)\n', 'the security label firefox (enforce)'],
])('the helper reads the label %j', async (label, confinement) => {
  const child = spawn('sleep', ['600']);
  const [outerPid, file] = [child.pid ?? 0, join(scratch.path, 'label')];
  try {
    writeFileSync(file, label);
    execFileSync('mount', ['--bind', file, `/proc/${outerPid}/attr/current`]); // ends with the process
    const labels = Object.assign(files.labels, { agentLabel: 'unconfined' }) as unknown as SecurityLabels;
    expect(await labels.probe([{ outerPid, uid: 0 }])).toEqual([{ confinement }]);
  } finally {
    child.kill();
    await once(child, 'exit');
  }
});

test('no other module of the agent reads an entry that waits for execve or for a last close', () => {
  const entry = String.raw`/proc/\$\{.*/(stat|statm|status|cmdline|io|auxv|syscall|personality|fd|fdinfo/.*)${'`'}`;
  const pattern = String.raw`read\w*\(.*(${entry})|readlink(Sync)?\(.(/proc/)?\$`;
  const found = execFileSync('grep', ['-rlE', pattern, 'agent'], { cwd: join(__dirname, '../..') });
  expect(String(found)).toBe('agent/platform/linux/proc/exec-locked-entries.ts\n');
});
