// Tests the shared progress display: when the line appears and disappears, and the figures on the line.
import { addSample, formatProgress, type Progress } from '../../../../cli/format/progress-line';
import { permitsStatusLine, withProgress } from '../../../../cli/in-agent/progress';

const MIB = 2 ** 20;

describe('withProgress', () => {
  let lines: string[];
  const terminal = { showStatus: (text: string): void => void lines.push(text) };
  const finishAfter = (ms: number): Promise<string> =>
    new Promise((resolve) => setTimeout(resolve, ms, 'result'));

  beforeEach(() => {
    jest.useFakeTimers();
    lines = [];
  });
  afterEach(() => jest.useRealTimers());

  test('shows nothing for a short operation', async () => {
    const result = withProgress(terminal, () => ({ text: 'copying' }), finishAfter(900));
    await jest.runAllTimersAsync();
    expect([await result, lines]).toEqual(['result', []]);
  });

  test('shows the amount and the rate of a long operation, and then erases the line', async () => {
    let doneBytes = 0;
    const measure = (): Progress => ({
      text: 'copying',
      doneBytes: (doneBytes += 50 * MIB),
      totalBytes: 400 * MIB,
    });
    const result = withProgress(terminal, measure, finishAfter(1800));
    await jest.runAllTimersAsync();
    await result;
    expect(lines).toEqual([
      'copying, 50M of 400M (12%) [1s]',
      'copying, 100M of 400M (25%), 100M/s [2s]',
      '',
    ]);
  });

  test('erases the line when the operation fails, and ignores a measurement that arrives afterward', async () => {
    let delayMs = -5000;
    const measure = async (): Promise<Progress> => ({ text: await finishAfter((delayMs += 5000)) });
    const failing = finishAfter(2000).then(() => Promise.reject(new Error('failed')));
    const result = withProgress(terminal, measure, failing).catch(String);
    await jest.runAllTimersAsync();
    expect([await result, lines]).toEqual(['Error: failed', ['result [1s]', '']]);
  });

  test('measures nothing without a status line', async () => {
    const measure = jest.fn<Progress, []>();
    const result = withProgress({}, measure, finishAfter(5000));
    await jest.runAllTimersAsync();
    expect(await result).toBe('result');
    expect(measure).not.toHaveBeenCalled();
  });
});

test('computes the rate within one phase only', () => {
  const first = addSample([], { text: 'round 1', doneBytes: 10 * MIB, elapsedMs: 1000 });
  const second = addSample(first, { text: 'round 2', doneBytes: 20 * MIB, elapsedMs: 2000 });
  expect(formatProgress(second)).toBe('round 2, 20M [2s]');
});

test('omits an exceeded total, and replaces control characters', () => {
  const sample = { text: 'a\x1b[2J', doneBytes: 3 * MIB, totalBytes: 2 * MIB, elapsedMs: 1000 };
  expect(formatProgress([sample])).toBe('a?[2J, 3.0M [1s]');
});

test('permits no status line with --json', () => {
  expect([permitsStatusLine(['1', 'n2']), permitsStatusLine(['--json', '1', 'n2'])]).toEqual([true, false]);
});
