// Who else holds a descriptor, asked while the agent goes on reading the processes of its node.
import { spawn } from 'node:child_process';
import { DescriptorIndex } from '../../../../../agent/migration/preflight/descriptor-index';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { readFdLinks, readStat } from '../../../../../agent/platform/linux/proc/proc';

test('a child that a unit has while it is looked at is nobody outside it', async () => {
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

// Else what thousands of programs in a row with one pipe cost would grow with the square of their number.
test('who holds the ends of a pipe is looked at once for a whole listing', async () => {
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
