// Tests the index that finds which processes outside a migrating process tree hold the same pipes and
// sockets. The agent keeps refreshing its process table while the index is in use.
import { spawn } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DescriptorIndex } from '../../../../../agent/migration/preflight/descriptor-index';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { readFdLinks, readStat } from '../../../../../agent/platform/linux/proc/proc';

test('does not mistake a child that is forked during the inspection for an outside process', async () => {
  const child = spawn('sleep', ['60'], { stdio: ['pipe', 'ignore', 'ignore'] });
  try {
    const outerPid = child.pid ?? 0;
    const stat = readStat(outerPid);
    const [input = ''] = readFdLinks(outerPid).map(({ link }) => link);
    const processes: NodeProcess[] = [];
    const agent = { table: { all: () => [...processes] } } as never;
    const index = new DescriptorIndex(agent);
    processes.push({ pid: outerPid, outerPid, parentOuterPid: process.pid, stat } as NodeProcess);
    expect(await index.linksHeldOutside([input], new Set())).toEqual(new Set());
    expect(await new DescriptorIndex(agent).linksHeldOutside([input], new Set())).toEqual(new Set([input]));
  } finally {
    child.kill();
  }
});

// The entry of a process stays the same while the process sleeps, but a rename changes the process's links.
test('finds a sleeping holder of a file that has been renamed since the last scan', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-index-'));
  const [before, after] = [join(directory, 'log'), join(directory, 'log.1')];
  const output = openSync(before, 'w');
  const child = spawn('sleep', ['60'], { stdio: ['ignore', output, 'ignore'] });
  try {
    const outerPid = child.pid ?? 0;
    const holder = { pid: outerPid, outerPid, stat: readStat(outerPid) } as NodeProcess;
    const findHeld = (): Promise<Set<string>> =>
      new DescriptorIndex({ table: { all: () => [holder] } } as never).linksHeldOutside(
        [before, after],
        new Set(),
      );
    expect(await findHeld()).toEqual(new Set([before]));
    renameSync(before, after);
    expect(await findHeld()).toEqual(new Set([after]));
  } finally {
    child.kill();
    closeSync(output);
    rmSync(directory, { recursive: true });
  }
});

// With a scan for each query, the cost would be quadratic in the number of processes that share one pipe.
test("scans the holders of a pipe's ends only once per index", async () => {
  const child = spawn('sleep', ['60'], { stdio: ['pipe', 'ignore', 'ignore'] });
  const exited = new Promise((resolve) => child.on('exit', resolve));
  const outerPid = child.pid ?? 0;
  const [link = ''] = readFdLinks(outerPid).map((fd) => fd.link);
  const process = { pid: outerPid, outerPid, stat: readStat(outerPid) } as NodeProcess;
  const index = new DescriptorIndex({ table: { all: () => [process] } } as never);
  const before = await index.pipeEndsOutside([link], new Set());
  child.kill();
  await exited;
  expect(before.size).toBeGreaterThan(0);
  expect(await index.pipeEndsOutside([link], new Set([1]))).toEqual(before);
  expect(await index.pipeEndsOutside([link], new Set([outerPid]))).toEqual(new Set());
});

test("compares unnamed objects once per index, and only among the user's and root's programs", async () => {
  const masters = [openSync('/dev/ptmx', 'r+')];
  const children = [0, 1, 2, 3].map(() =>
    spawn('sleep', ['60'], { stdio: ['ignore', 'ignore', 'ignore', ...masters] }),
  );
  try {
    const owners = [{ uid: 1000 }, { uid: 0 }, { uid: 1001 }, { uid: 0, kind: 'krg' }];
    const processes = children.map(
      ({ pid = 0 }, at) => ({ pid, outerPid: pid, stat: readStat(pid), ...owners[at] }) as NodeProcess,
    );
    const compare = jest.fn(() => Promise.resolve([[0, 0]]));
    const index = new DescriptorIndex({ table: { all: () => processes }, files: { compare } } as never);
    const find = (treeSize: number, link: string): Promise<unknown> =>
      index.findSharedObject(processes.slice(0, treeSize), [
        { pid: children[0]?.pid, fd: { fd: 3, link } },
      ] as never);
    const master = readFdLinks(children[0]?.pid ?? 0).find(({ fd }) => fd === 3)?.link ?? '';

    expect(await find(1, 'anon_inode:[eventpoll]')).toBeUndefined();
    expect(compare).not.toHaveBeenCalled();
    expect(await find(1, master)).toMatchObject({ fd: { fd: 3 } });
    expect(await find(2, master)).toBeUndefined();
    expect(compare.mock.calls).toEqual([
      [[processes.slice(0, 2).map(({ outerPid }) => ({ outerPid, fd: 3 }))]],
    ]);
  } finally {
    for (const child of children) child.kill();
    masters.forEach((master) => closeSync(master));
  }
});

// A file server has one descriptor for each file that its sandbox knows, and the scan is part of the downtime.
test('does not scan homefs, but does scan a program with the same name', async () => {
  const child = spawn('sleep', ['60'], { stdio: ['pipe', 'ignore', 'ignore'] });
  try {
    const outerPid = child.pid ?? 0;
    const [link = ''] = readFdLinks(outerPid).map((fd) => fd.link);
    const findHeld = (kind: string): Promise<Set<string>> => {
      const holder = { pid: outerPid, outerPid, kind, stat: { ...readStat(outerPid), comm: 'krg-homefs' } };
      const index = new DescriptorIndex({ table: { all: () => [holder] } } as never);
      return index.linksHeldOutside([link], new Set());
    };
    expect(await findHeld('krg')).toEqual(new Set());
    expect(await findHeld('local')).toEqual(new Set([link]));
  } finally {
    child.kill();
  }
});
