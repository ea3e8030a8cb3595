// Tests that a job cannot make the agent search the job's processes again for each stream that the job closes.
import { watchRunning } from '../../agent/migration/trees/job-kills';
import * as proc from '../../agent/platform/linux/proc/proc';

const ROOT = 70_000;

jest.mock('../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../agent/platform/linux/proc/proc'),
  readStatus: jest.fn(),
}));

test("finds a job's root once, and notices that another process has taken the root's outer PID", () => {
  const readStatus = jest.mocked(proc.readStatus);
  const members = [...Array<number>(1000).fill(1), process.pid];
  readStatus.mockImplementation((pid) => ({ nsPids: [pid, pid === process.pid ? ROOT : 2] }) as never);
  const isRunning = watchRunning(() => members, ROOT);
  expect(Array.from({ length: 60 }, isRunning)).not.toContain(false);
  expect(readStatus.mock.calls.length).toBeLessThan(2 * members.length);
  readStatus.mockImplementation((pid) => ({ nsPids: [pid] }) as never);
  expect(isRunning()).toBe(false);
});
