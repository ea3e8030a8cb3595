// Tests that a child cannot hide from the last check before a dump by having a PID that counts as stalled. The agent
// may have no stat of such a child, which may be a setuid program. A wrapper of the addon simulates the stall.
// Needs no lab.
import { spawn } from 'node:child_process';
import { uncheckedChildReason } from '../../agent/migration/source/unchecked-children';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { limitWaitsForExec, loadProcReader } from '../../agent/platform/linux/proc/exec-locked-entries';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { loadReadFunction } from '../helpers/proc-reader';

test('refuses a tree whose freezer has an unchecked process with a stalled PID', () => {
  const child = spawn('sleep', ['60']);
  try {
    const realRead = loadReadFunction();
    const read: typeof realRead = (directory, ...rest) =>
      directory !== `/proc/${child.pid}` && realRead(directory, ...rest);
    jest
      .spyOn(process, 'dlopen')
      .mockImplementation((module) => void Object.assign(module, { exports: read }));
    loadProcReader(NATIVE_DIRECTORY, jest.fn());
    limitWaitsForExec();
    jest.spyOn(Cgroups, 'pidsInSubtree').mockReturnValue([process.pid, child.pid ?? 0]);
    expect(uncheckedChildReason(process.pid, '', [{ outerPid: process.pid }])).toMatchObject({
      code: 'unchecked-child',
    });
  } finally {
    child.kill();
  }
});
