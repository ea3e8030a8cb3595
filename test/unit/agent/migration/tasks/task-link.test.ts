// Tests the link between a task (a JavaScript program that migrates without CRIU) and its home node when both
// are on the same node. Invalid data from the task or its user must not crash the agent.
import { openTaskLink } from '../../../../../agent/migration/tasks/task-link';

const throwInvalid = (): never => {
  throw new TypeError('an environment value with a zero in it');
};

test.each([
  ['cannot be started', throwInvalid, () => true],
  ['sends an invalid message', () => true, throwInvalid],
])('closes the link without crashing the agent if the task %s', async (_label, onCommand, onMessage) => {
  const close = jest.fn();
  const host = {
    accept: (send: (message: object) => void) => {
      setImmediate(() => send({}));
      return { receive: onCommand, close };
    },
  };
  const lost = await new Promise<string>((resolve) => {
    const listener = { receive: onMessage, onLost: resolve, freeBytes: () => 0 };
    openTaskLink({ self: { id: 1 } } as never, host as never, 1, listener).send({} as never);
  });
  expect(lost).toContain('a zero in it');
  expect(close).toHaveBeenCalledTimes(1);
});
