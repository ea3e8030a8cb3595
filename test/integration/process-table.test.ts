// Tests the agent's process table with real child processes: when the table reuses the cached entry of a
// process, when the table rereads /proc, and how processes are classified.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, globSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { setPriority, tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { SchedstatReader } from '../../agent/platform/linux/proc/schedstat';
import { readProcLink, readStat } from '../../agent/platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../agent/platform/linux/process-table';
import { createProcessTable } from '../helpers/process-table';

let children: ChildProcess[] = [];
afterEach(() => {
  for (const child of children) child.kill('SIGKILL');
  children = [];
});

/** Starts a shell command and waits until the process sleeps. */
async function spawnSleeper(...argv: string[]): Promise<ChildProcess & { pid: number }> {
  const child = spawn('sh', ['-c', argv.length > 0 ? argv.join(' ') : 'echo; read line; read line'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  children.push(child);
  await once(child.stdout, 'data');
  const { pid = 0 } = child;
  await waitUntilAsleep(pid);
  return Object.assign(child, { pid });
}

async function waitUntilAsleep(pid: number): Promise<void> {
  while (readStat(pid)?.state !== 'S') await new Promise((resolve) => setImmediate(resolve));
}

function refreshAndFind(table: ProcessTable, pid: number): NodeProcess | undefined {
  table.refreshChanged();
  return table.byOuterPid(pid);
}

test('keeps the same entry for a sleeping process, and rereads a process that has run', async () => {
  const table = createProcessTable('/krg', 1);
  const { pid, stdin } = await spawnSleeper();
  const first = refreshAndFind(table, pid);
  expect(first?.stat.comm).toBe('sh');
  expect(refreshAndFind(table, pid)).toBe(first);
  stdin?.write('\n'); // the shell runs and then sleeps again
  while (refreshAndFind(table, pid) === first) await new Promise((resolve) => setImmediate(resolve));
  await waitUntilAsleep(pid);
  const second = refreshAndFind(table, pid);
  expect(second).not.toBe(first);
  expect(refreshAndFind(table, pid)).toBe(second);
});

test('rereads even a sleeping process in a full refresh, and replaces the entry only after a change', async () => {
  const table = createProcessTable('/krg', 1);
  const { pid } = await spawnSleeper();
  const reread = (): NodeProcess | undefined => {
    table.refresh();
    return table.byOuterPid(pid);
  };
  // The first entry can predate the end of the process's last time slice.
  const pairs = Array.from({ length: 10 }, () => [reread(), reread()]);
  expect(pairs.some(([first, second]) => first === second)).toBe(true);
  setPriority(pid, 19);
  expect(reread()?.stat.nice).toBe(19);
});

test("does not reread the agent's own process in an incremental refresh, although the agent always runs", () => {
  const table = createProcessTable('/krg', 1);
  const self = refreshAndFind(table, process.pid);
  expect(self?.stat.pid).toBe(process.pid);
  expect(refreshAndFind(table, process.pid)).toBe(self);
});

test('rereads a process whose PID has belonged to a helper that is never reread', async () => {
  const table = createProcessTable('/krg', 1);
  const self = refreshAndFind(table, process.pid);
  // The agent's PID cannot be reused here, so the table gets the open file of an exited process instead.
  const child = await spawnSleeper();
  table['schedstats'].close(process.pid);
  table['schedstats']['files'].set(process.pid, openSync(`/proc/${child.pid}/schedstat`, 'r'));
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect(refreshAndFind(table, process.pid)).not.toBe(self);
});

test('detects an exit without any new process, and detects a new process', async () => {
  const table = createProcessTable('/krg', 1);
  const { pid } = await spawnSleeper();
  expect(refreshAndFind(table, pid)).toBeDefined();
  const [child] = children;
  child?.kill('SIGKILL');
  await once(child as ChildProcess, 'exit');
  expect(refreshAndFind(table, pid)).toBeUndefined();
  const newProcess = await spawnSleeper();
  expect(refreshAndFind(table, newProcess.pid)).toBeDefined();
});

test('rereads an invalidated process although no process has started', async () => {
  const table = createProcessTable('/krg', 1);
  const { pid } = await spawnSleeper();
  refreshAndFind(table, pid);
  const before = refreshAndFind(table, pid);
  table.invalidate(pid);
  expect(refreshAndFind(table, pid)?.pid).toBe(pid);
  expect(table.byOuterPid(pid)).not.toBe(before);
});

test.each([
  ['the same refresh', () => undefined],
  ['an earlier, partial refresh', (table: ProcessTable, pid: number) => table.refreshAncestry(pid)],
])("updates the parent of a sleeping child if %s notices the parent's exit", async (_name, notice) => {
  const table = createProcessTable('/krg', 1);
  const parent = await spawnSleeper('sleep 1000 & echo $!; read line');
  table.refreshChanged();
  const child = table.all().find((process) => process.parentOuterPid === parent.pid);
  expect(child).toBeDefined();
  const { outerPid = 0 } = child ?? {};
  try {
    await waitUntilAsleep(outerPid);
    refreshAndFind(table, outerPid);
    parent.kill('SIGKILL');
    await once(parent, 'exit');
    notice(table, parent.pid);
    expect(refreshAndFind(table, outerPid)?.parentOuterPid).not.toBe(parent.pid);
  } finally {
    process.kill(outerPid, 'SIGKILL');
  }
});

test("does not classify a user's program as a krg helper, whatever its name or arguments", async () => {
  const table = createProcessTable('/krg', 1);
  const directory = mkdtempSync(join(tmpdir(), 'krg-table-'));
  copyFileSync('/bin/sh', join(directory, 'krg-deputy'));
  const waitArgs = '-c "echo; read line"';
  const userProcesses = [
    await spawnSleeper(`exec ${directory}/krg-deputy ${waitArgs}`),
    await spawnSleeper(`exec sh ${waitArgs} /sbin/criu swrk 3`),
  ];
  table.refreshChanged();
  expect(userProcesses.map(({ pid }) => table.byOuterPid(pid)?.kind)).toEqual(['local', 'local']);
  rmSync(directory, { recursive: true });
});

test('classifies every krg program as a helper, except deputies and the commands that users run', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-table-'));
  const table = createProcessTable(directory, 1);
  const names = globSync('*/*/main.c', { cwd: join(__dirname, '../../native') })
    .map((file) => basename(dirname(file)))
    .map((name) => (name === 'krgrun' ? name : `krg-${name}`));
  const kinds = new Map<string, string | undefined>();
  for (const name of names) {
    copyFileSync('/bin/sh', join(directory, name));
    const { pid } = await spawnSleeper(`exec ${directory}/${name} -c "echo; read line"`);
    kinds.set(name, refreshAndFind(table, pid)?.kind);
  }
  rmSync(directory, { recursive: true });
  expect(Object.fromEntries([...kinds].filter(([, place]) => place !== 'krg'))).toEqual({
    'krg-command': 'local',
    'krg-deputy': 'deputy',
    'krg-parent': 'local',
    'krg-restart': 'local',
    'krg-proc-view': 'local',
    krgrun: 'local',
  });
});

test('does not take krg-deputy for a deputy in a foreign PID namespace', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-table-'));
  copyFileSync('/bin/sh', join(directory, 'krg-deputy'));
  const { pid } = await spawnSleeper(
    `exec unshare --pid --kill-child ${directory}/krg-deputy -c "echo; read line"`,
  );
  const table = createProcessTable(directory, 1);
  table.refreshChanged();
  rmSync(directory, { recursive: true });
  expect(table.all().find(({ parentOuterPid }) => parentOuterPid === pid)?.kind).toBe('local');
});

test('classifies the descendants of a CRIU started by krg as helpers, up to a depth limit', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-table-'));
  copyFileSync('/bin/sh', join(directory, 'krg-criu-worker'));
  copyFileSync('/usr/bin/perl', join(directory, 'criu'));
  writeFileSync(
    join(directory, 'helpers'),
    '$| = 1; for (1..30) { if (fork) { wait; exit } } print "ready"; <STDIN>',
  );
  const { pid, stdin } = await spawnSleeper(
    `exec ${directory}/krg-criu-worker -c '${directory}/criu ${directory}/helpers; :'`,
  );
  const table = createProcessTable(directory, 1);
  table.refreshChanged();
  const kinds: string[] = [];
  for (let parentPid = pid, found: NodeProcess | undefined; ; parentPid = found.outerPid) {
    found = table.all().find(({ parentOuterPid }) => parentOuterPid === parentPid);
    if (found === undefined) break;
    kinds.push(found.kind);
  }
  stdin?.end();
  rmSync(directory, { recursive: true });
  expect(kinds).toHaveLength(31);
  expect([kinds[0], kinds[5], kinds[30]]).toEqual(['krg', 'krg', 'local']);
});

test('closes the schedstat file of a process that has exited', async () => {
  const activity = new SchedstatReader();
  const { pid } = await spawnSleeper();
  expect(activity.read(pid)).toMatch(/^\d+ \d+ \d+/);
  expect(activity.size).toBe(1);
  const [child] = children;
  child?.kill('SIGKILL');
  await once(child as ChildProcess, 'exit');
  expect(activity.read(pid)).toBeUndefined();
  expect(activity.size).toBe(0);
});

test('closes the schedstat files of processes that are no longer tracked', async () => {
  const activity = new SchedstatReader();
  const { pid } = await spawnSleeper();
  activity.read(pid);
  activity.close(pid);
  expect(activity.size).toBe(0);
});

test('prefers the process in the guest namespace if two processes have the same cluster PID', async () => {
  const table = createProcessTable('/krg', 1);
  const asUser = process.getuid?.() === 0 ? '' : '--map-root-user';
  const outer = await spawnSleeper(
    `exec unshare ${asUser} --pid --fork --kill-child sh -c "echo; read line"`,
  );
  table.refreshChanged();
  const first = table.all().find(({ outerPid }) => readStat(outerPid)?.ppid === outer.pid);
  expect(table.byPid(1)?.outerPid).toBe(1);
  table.setGuestNamespace(readProcLink(first?.outerPid ?? 0, 'ns/pid') ?? '');
  table.refresh();
  expect(table.byPid(1)).toMatchObject({ kind: 'guest', outerPid: first?.outerPid });
});

test('frees the PID of a memory holder that exits before the next refresh', async () => {
  const table = createProcessTable('/krg', 1);
  const holder = await spawnSleeper();
  table.setGuestNamespace(readProcLink(holder.pid, 'ns/pid') ?? '');
  const { pid = 0 } = refreshAndFind(table, holder.pid) ?? {};
  expect(table.takenGuestPids().has(pid)).toBe(true);
  table.setMemoryHolders(new Set([holder.pid]));
  holder.kill('SIGKILL');
  await once(holder, 'exit');
  table.refresh();
  expect(table.takenGuestPids().has(pid)).toBe(false);
});

test('detects a UID change soon after a process starts, even without a name change', async () => {
  const table = createProcessTable('/krg', 1);
  const { pid, stdin, stdout } = await spawnSleeper(
    `exec python3 -c 'import os; print(flush=True); input(); os.getuid() or os.setuid(65534); print(os.getuid(), flush=True); input()'`,
  );
  expect(refreshAndFind(table, pid)?.uid).toBe(process.getuid?.());
  stdin?.write('\n');
  const [uid] = (await once(stdout as never, 'data')) as [Buffer];
  await waitUntilAsleep(pid);
  expect(refreshAndFind(table, pid)?.uid).toBe(Number(uid));
});
