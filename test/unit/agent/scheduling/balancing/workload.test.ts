// Tests which programs a root agent reports to the scheduler as present. The scheduler releases the reserved CPU
// of any other program.
import { RootWorkload } from '../../../../../agent/scheduling/balancing/workload';

test.each([
  ['a guest that has arrived since the last refresh of the process table', { record: {} }, true],
  ['a guest whose root process has exited', { record: { rootEnded: true } }, false],
  ['an unknown process', undefined, false],
])('decides whether the node has %s', (_name, guest, isPresent) => {
  const agent = {
    table: { byPid: () => undefined },
    guests: { get: () => guest },
    taskHost: { isRunning: () => false },
  };
  const unused = {} as never;
  expect(new RootWorkload(agent as never, unused, unused, unused, unused).has(65_601)).toBe(isPresent);
});
