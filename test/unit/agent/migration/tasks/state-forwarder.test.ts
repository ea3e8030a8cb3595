// Tests how the states of a task (a JavaScript program that migrates without CRIU) are forwarded to a krgrun
// process that stores them.
import { StateForwarder } from '../../../../../agent/migration/tasks/task-state';
import { TaskState } from '../../../../../agent/migration/tasks/task-state';

const state = (text: string): TaskState => new TaskState(Buffer.from(text));

test('keeps one state in flight while krgrun is slow, and then sends the newest state', () => {
  const sent: string[] = [];
  const forwarder = new StateForwarder(true, ({ data }) => sent.push(String(data)) < 1);
  forwarder.forward(state('first'));
  forwarder.forward(state('missed'));
  forwarder.onDrain();
  forwarder.forward(state('newest'));
  expect(sent).toEqual(['first', 'newest']);
});

test('sends nothing if krgrun stores no states, or if the task has no state', () => {
  const send = jest.fn();
  new StateForwarder(false, send).forward(state('one'));
  new StateForwarder(true, send).forward(new TaskState());
  expect(send).not.toHaveBeenCalled();
});
