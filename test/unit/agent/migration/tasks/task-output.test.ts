// Tests when the output of a task (a JavaScript program that migrates without CRIU) is delivered, and whether
// a task may restart after its node has failed. A "state" is a checkpoint of the task, which says how many
// bytes of output precede the checkpoint.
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

test('delivers buffered output up to the offset of the latest state, in either order of arrival', () => {
  const { output, delivered } = createOutput(true);
  output.whenReceived(4, () => output.release(4)); // the state arrives before the output that it covers
  output.append(Buffer.from('ab'));
  expect(delivered()).toBe('');
  output.append(Buffer.from('cdef'));
  expect(delivered()).toBe('abcd');
  expect(output.bufferedBytes).toBe(2);
  output.whenReceived(5, () => output.release(5)); // the state arrives after the output that it covers
  expect(delivered()).toBe('abcde');
  output.release();
  expect(delivered()).toBe('abcdef');
});

test('replaces a state that is still waiting for output with the next state', () => {
  const { output } = createOutput(true);
  const [first, second] = [jest.fn(), jest.fn()];
  output.whenReceived(1e15, first);
  output.whenReceived(2, second);
  output.append(Buffer.from('abc'));
  output.append(Buffer.from('abc'));
  expect([first, second].map(({ mock }) => mock.calls.length)).toEqual([0, 1]);
});

test('delivers unbuffered output immediately, and counts the bytes delivered after the last state', () => {
  const { output, delivered } = createOutput(false);
  output.append(Buffer.from('abc'));
  expect(delivered()).toBe('abc');
  expect([output.bufferedBytes, output.deliveredAfter(1), output.deliveredAfter(3)]).toEqual([0, 2, 0]);
});

test('restarts a lost task unless output would be duplicated, or the task is lost repeatedly without progress', () => {
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 0, losses: 0 })).toBeUndefined();
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 1, losses: 0 })).toContain('--checkpoint-every');
  expect(whyNotRestartable({ deliveredSinceCheckpoint: 0, losses: 5 })).toContain('lost 5 times');
});

test('keeps no large buffer for a small rest of the output', () => {
  const { output } = createOutput(true);
  output.append(Buffer.alloc(1 << 20));
  output.release((1 << 20) - 1);
  expect(output['buffered'][0]?.buffer.byteLength).toBeLessThan(2 * Buffer.poolSize);
});
