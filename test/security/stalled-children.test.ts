// Tests that a child cannot hide from the last check before a dump by having a PID that counts as stalled. The agent
// may have no stat of such a child, which may be a setuid program. A stand-in replaces the addon. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { uncheckedChildReason } from '../../agent/migration/source/unchecked-children';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import {
  findStalledProcess,
  limitWaitsForExec,
  loadProcReader,
} from '../../agent/platform/linux/proc/exec-locked-entries';
import { readProcLink } from '../../agent/platform/linux/proc/proc';

const { EWOULDBLOCK, ENOMEM } = constants.errno;

test('refuses a tree whose freezer has an unchecked process with a stalled PID', () => {
  const child = spawn('sleep', ['60']);
  try {
    // After ENOMEM, the agent reads without the addon.
    const read = (key: number): number => (key === child.pid ? -EWOULDBLOCK : -ENOMEM);
    jest
      .spyOn(process, 'dlopen')
      .mockImplementation((module) => void Object.assign(module, { exports: read }));
    loadProcReader('', jest.fn());
    limitWaitsForExec();
    jest.spyOn(Cgroups, 'pidsInSubtree').mockReturnValue([process.pid, child.pid ?? 0]);
    expect(uncheckedChildReason(process.pid, '', [{ outerPid: process.pid }])).toMatchObject({
      code: 'unchecked-child',
    });
  } finally {
    child.kill();
  }
});

test('releases the PID of a process that has exited while a read is still blocked', async () => {
  const child = spawn('sleep', ['60']);
  const pid = child.pid ?? 0;
  const blocked = new Set([pid]);
  const FORGET_KEY = 4; // as in native/proc-reader/addon.c
  const read = (key: number, _paths: string, kind: number): number => {
    if (kind === FORGET_KEY) blocked.delete(key);
    return blocked.has(key) ? -EWOULDBLOCK : -ENOMEM;
  };
  jest.spyOn(process, 'dlopen').mockImplementation((module) => void Object.assign(module, { exports: read }));
  loadProcReader('', jest.fn());
  limitWaitsForExec();
  const whileAlive = readProcLink(pid, 'exe');
  child.kill();
  await once(child, 'exit');
  expect([whileAlive, readProcLink(pid, 'exe')]).toEqual([`stalled:[${pid}]`, undefined]);
  expect(findStalledProcess(process.getuid?.() ?? 0)).toBeUndefined();
});
