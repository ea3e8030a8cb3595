// States of a task on their way to a krgrun that keeps them.
import { StateForwarder } from '../../../../../agent/migration/tasks/task-state';
import { TaskState } from '../../../../../agent/migration/tasks/task-state';

const state = (text: string): TaskState => new TaskState(Buffer.from(text));

test('while krgrun is slow there is one state under way, and then it gets the newest', () => {
  const sent: string[] = [];
  const forwarder = new StateForwarder(true, ({ data }) => sent.push(String(data)) < 1);
  forwarder.forward(state('first'));
  forwarder.forward(state('missed'));
  forwarder.onDrain();
  forwarder.forward(state('newest'));
  expect(sent).toEqual(['first', 'newest']);
});

test('a krgrun that keeps none is told none, and nor is one of a task without a state', () => {
  const send = jest.fn();
  new StateForwarder(false, send).forward(state('one'));
  new StateForwarder(true, send).forward(new TaskState());
  expect(send).not.toHaveBeenCalled();
});
