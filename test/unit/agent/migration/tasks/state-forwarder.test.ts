// Tests how the states of a task (a JavaScript program that migrates without CRIU) are forwarded to a krgrun
// process that stores them.
import { StateForwarder, TaskState } from '../../../../../agent/migration/tasks/task-state';

test('keeps one state in flight while krgrun is slow, and then sends the newest state', () => {
  const sent: string[] = [];
  const state = new TaskState();
  const forwarder = new StateForwarder(true, ({ data }) => sent.push(String(data)) < 1, state);
  for (const text of ['first', 'missed', 'newest']) {
    if (text === 'newest') forwarder.onDrain();
    state.update(Buffer.from(text));
    forwarder.forward();
  }
  expect(sent).toEqual(['first', 'newest']);
});

test('sends nothing if krgrun stores no states, or if the task has no state', () => {
  const send = jest.fn();
  new StateForwarder(false, send, new TaskState(Buffer.from('one'))).forward();
  new StateForwarder(true, send, new TaskState()).forward();
  expect(send).not.toHaveBeenCalled();
});
