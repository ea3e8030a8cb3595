// When the output of a task is delivered, and whether a lost task may begin again.
import { TaskOutput } from '../../../../../agent/migration/tasks/task-output';
import { whyNotRestartable } from '../../../../../agent/migration/policy/task-loss';

const createOutput = (isBuffered: boolean): { output: TaskOutput; delivered: () => string } => {
  let text = '';
  return {
    output: new TaskOutput(isBuffered, (data) => {
      text += data.toString();
    }),
    delivered: () => text,
  };
};

test('held output is delivered as far as a state lies behind it, in whatever order both come', () => {
  const { output, delivered } = createOutput(true);
  output.whenReceived(4, () => output.release(4)); // the state is here before what was written before it
  output.append(Buffer.from('ab'));
  expect(delivered()).toBe('');
  output.append(Buffer.from('cdef'));
  expect(delivered()).toBe('abcd');
  expect(output.bufferedBytes).toBe(2);
  output.whenReceived(5, () => output.release(5)); // and here after it
  expect(delivered()).toBe('abcde');
  output.release();
  expect(delivered()).toBe('abcdef');
});

test('a state that lies behind output that never comes is forgotten for the next one', () => {
  const { output } = createOutput(true);
  const [first, second] = [jest.fn(), jest.fn()];
  output.whenReceived(1e15, first);
  output.whenReceived(2, second);
  output.append(Buffer.from('abc'));
  output.append(Buffer.from('abc'));
  expect([first, second].map(({ mock }) => mock.calls.length)).toEqual([0, 1]);
});

test('output that nothing is kept of is delivered at once, and counted behind the last state', () => {
  const { output, delivered } = createOutput(false);
  output.append(Buffer.from('abc'));
  expect(delivered()).toBe('abc');
  expect([output.bufferedBytes, output.deliveredAfter(1), output.deliveredAfter(3)]).toEqual([0, 2, 0]);
});

test('a lost task begins again unless it would write something twice, or never gets any further', () => {
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 0, losses: 0 })).toBeUndefined();
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 1, losses: 0 })).toContain('--checkpoint-every');
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 0, losses: 5 })).toContain('lost 5 times');
});
