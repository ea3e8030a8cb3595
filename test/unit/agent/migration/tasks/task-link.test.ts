// The link of a task to its home, where both are on one node: what the task or its user says may be impossible.
import { openTaskLink } from '../../../../../agent/migration/tasks/task-link';

const throwInvalid = (): never => {
  throw new TypeError('an environment value with a zero in it');
};

test.each([
  ['cannot be started', throwInvalid, () => true],
  ['says what cannot be', () => true, throwInvalid],
])('a task that %s loses its link, and its agent lives', async (_label, onCommand, onMessage) => {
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
