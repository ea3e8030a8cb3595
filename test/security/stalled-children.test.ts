// Tests that a child cannot hide from the last check before a dump by having a PID that counts as stalled. A read
// can stay blocked after its process has exited, and the agent then has no stat of the PID's next holder, which may
// be a setuid program. Needs no lab.
import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { uncheckedChildReason } from '../../agent/migration/source/unchecked-children';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { limitWaitsForExec, loadProcReader } from '../../agent/platform/linux/proc/exec-locked-entries';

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
