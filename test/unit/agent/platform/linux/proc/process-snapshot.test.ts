// Tests that a snapshot never combines the files of two holders of a PID.
import { readProcInode } from '../../../../../../agent/platform/linux/proc/process-ref';
import { readProcessSnapshot } from '../../../../../../agent/platform/linux/proc/process-snapshot';

// A real reuse of the PID would have to fall between two consecutive reads.
jest.mock('../../../../../../agent/platform/linux/proc/process-ref', () => ({
  pinProcInode: () => () => undefined,
  readProcInode: jest.fn(),
}));

test.each([
  [7, true],
  [8, false],
])('with inode 7 before the reads and %d afterward, has a snapshot: %s', (laterInode, hasSnapshot) => {
  jest.mocked(readProcInode).mockReturnValueOnce(7).mockReturnValueOnce(laterInode);
  expect(readProcessSnapshot(process.pid) !== undefined).toBe(hasSnapshot);
});
