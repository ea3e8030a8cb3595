// Which way a unit moves, and what is said about it.
import fc from 'fast-check';
import { MOVE_MODES, WANTED_MODES } from '../../../../proto';
import { formatRefusal } from '../../../../proto/errors';
import {
  BASE_GAP_MS,
  chooseMode,
  precopyPays,
  predictGaps,
  type ModeChoice,
  type ModeQuestion,
} from '../../../../scheduler/transfer/move-mode';
import { refusalText } from '../../../helpers/refusal-matchers';

const MIB = 1 << 20;
const GIB = 1 << 30;

const aQuestion = (changes: Partial<ModeQuestion> = {}): ModeQuestion => ({
  subject: '65601 (awk)',
  wanted: 'auto',
  lazyBytes: GIB,
  eagerBytes: 0,
  dirtyBytesPerS: undefined,
  bandwidthBytesPerS: 512 * MIB,
  dirtyTracking: false,
  policy: { mode: 'auto', postcopy: 'auto', postcopyMinBytes: 0, copyWithinMs: 20 },
  ...changes,
});

function choiceOf(changes: Partial<ModeQuestion>): ModeChoice {
  const choice = chooseMode(aQuestion(changes));
  if (!choice.ok) throw new Error(choice.error.sentence);
  return choice.value;
}

const sentenceOf = (changes: Partial<ModeQuestion>): string => {
  const choice = chooseMode(aQuestion(changes));
  if (choice.ok) throw new Error(`it moves by ${choice.value.mode}`);
  expect(choice.error.kind).toBe('cannot-move');
  return formatRefusal(choice.error);
};

const HELD = '1.0 GiB would be frozen for 2.0 s at 512 MiB/s';

test.each<[Partial<ModeQuestion>, string, string]>([
  [{}, 'postcopy', `${HELD}; expected gap: copy 2.1 s, postcopy 60 ms`],
  [
    { lazyBytes: 0, eagerBytes: 5 * MIB },
    'copy',
    'it has no memory that could follow; expected gap: copy 70 ms',
  ],
  [
    { lazyBytes: 10 * MIB },
    'copy',
    '10 MiB would be frozen for 20 ms at 512 MiB/s, which is not worth another way; expected gap: copy 80 ms, postcopy 60 ms',
  ],
  [{ dirtyTracking: true }, 'postcopy', `${HELD}; expected gap: copy 2.1 s, postcopy 60 ms, precopy 1.1 s`],
  [
    { dirtyTracking: true, noPostcopy: 'n2 has no userfaultfd' },
    'precopy',
    `${HELD}, but n2 has no userfaultfd, and how fast it writes will show; expected gap: copy 2.1 s, precopy 1.1 s`,
  ],
  [
    { dirtyTracking: true, noPostcopy: 'n2 has no userfaultfd', dirtyBytesPerS: 256 * MIB },
    'precopy',
    `${HELD}, but n2 has no userfaultfd, and it writes 256 MiB/s; expected gap: copy 2.1 s, precopy 1.2 s`,
  ],
  [
    { dirtyTracking: true, noPostcopy: 'n2 has no userfaultfd', dirtyBytesPerS: 300 * MIB },
    'copy',
    `${HELD}, but n2 has no userfaultfd; expected gap: copy 2.1 s, precopy 1.3 s`,
  ],
  [
    { dirtyTracking: true, noPostcopy: 'n2 has no userfaultfd', lazyBytes: 46 * GIB },
    'copy',
    '46 GiB would be frozen for 92 s at 512 MiB/s, but n2 has no userfaultfd; expected gap: copy 92 s, precopy 46 s',
  ],
  [
    { dirtyTracking: true, noPostcopy: 'n2 has no userfaultfd', bandwidthBytesPerS: 2 * GIB },
    'copy',
    '1.0 GiB would be frozen for 500 ms at 2.0 GiB/s, but n2 has no userfaultfd; expected gap: copy 560 ms, precopy 1.1 s',
  ],
  [
    { noPostcopy: 'n2 has no userfaultfd' },
    'copy',
    `${HELD}, but n2 has no userfaultfd; expected gap: copy 2.1 s`,
  ],
  [
    { policy: { ...aQuestion().policy, postcopy: 'never' } },
    'copy',
    `${HELD}, but postcopy is set to "never"; expected gap: copy 2.1 s, postcopy 60 ms`,
  ],
  [
    { policy: { ...aQuestion().policy, postcopyMinBytes: 2 * GIB } },
    'copy',
    `${HELD}, but below 2.0 GiB it does not follow; expected gap: copy 2.1 s, postcopy 60 ms`,
  ],
  [
    { policy: { ...aQuestion().policy, mode: 'copy' } },
    'copy',
    'it is configured; expected gap: copy 2.1 s, postcopy 60 ms',
  ],
  [
    { policy: { ...aQuestion().policy, mode: 'precopy' }, noPostcopy: 'n2 is old' },
    'copy',
    'precopy, which is configured, is not possible: the kernel of the source does not tell which pages a process writes to (Linux 6.7 does); ' +
      `${HELD}, but n2 is old; expected gap: copy 2.1 s`,
  ],
  [{ wanted: 'copy' }, 'copy', 'it was asked for; expected gap: copy 2.1 s, postcopy 60 ms'],
  [
    { wanted: 'postcopy', policy: { ...aQuestion().policy, postcopy: 'never' } },
    'postcopy',
    'it was asked for; expected gap: copy 2.1 s, postcopy 60 ms',
  ],
  [
    { wanted: 'postcopy', lazyBytes: 0 },
    'copy',
    'it has no memory that could follow; expected gap: copy 60 ms',
  ],
])('%j: %s', (changes, mode, reason) => {
  expect(choiceOf(changes)).toMatchObject({ mode, reason });
});

test('what was asked for and is not possible is refused, with what would work', () => {
  expect(sentenceOf({ wanted: 'precopy' })).toMatch(
    refusalText('mode-unavailable', '65601 (awk)', 'precopy', 'Linux 6.7', 'copy or postcopy'),
  );
  expect(sentenceOf({ wanted: 'postcopy', noPostcopy: 'n2 has no userfaultfd' })).toMatch(
    refusalText('mode-unavailable', '65601 (awk)', 'postcopy', 'n2 has no userfaultfd', ' copy '),
  );
});

const someBytes = fc.nat({ max: 64 * GIB });
const questions = fc.record({
  subject: fc.constant('1 (x)'),
  wanted: fc.constantFrom(...WANTED_MODES),
  lazyBytes: someBytes,
  eagerBytes: someBytes,
  dirtyBytesPerS: fc.option(fc.nat({ max: 8 * GIB }), { nil: undefined }),
  bandwidthBytesPerS: fc.integer({ min: 1, max: 16 * GIB }),
  dirtyTracking: fc.boolean(),
  noPostcopy: fc.option(fc.constant('n2 is old'), { nil: undefined }),
  policy: fc.record({
    mode: fc.constantFrom(...WANTED_MODES),
    postcopy: fc.constantFrom('auto' as const, 'never' as const),
    postcopyMinBytes: someBytes,
    copyWithinMs: fc.nat({ max: 10_000 }),
  }),
});

test('a chosen way is possible, and only a way asked for by name is refused', () => {
  fc.assert(
    fc.property(questions, (question) => {
      const choice = chooseMode(question);
      if (!choice.ok) {
        const impossible =
          question.wanted === 'precopy'
            ? !question.dirtyTracking
            : question.wanted === 'postcopy' && question.noPostcopy !== undefined;
        return impossible;
      }
      const { mode, gapsMs } = choice.value;
      return (
        (mode !== 'precopy' || question.dirtyTracking) &&
        (mode !== 'postcopy' || (question.noPostcopy === undefined && question.lazyBytes > 0)) &&
        gapsMs[mode] !== undefined
      );
    }),
  );
});

test('what is asked for is what happens, unless nothing can follow', () => {
  fc.assert(
    fc.property(questions, fc.constantFrom(...MOVE_MODES), (question, wanted) => {
      const choice = chooseMode({ ...question, wanted });
      return (
        !choice.ok || choice.value.mode === wanted || (wanted === 'postcopy' && question.lazyBytes === 0)
      );
    }),
  );
});

test('"never" is kept unless a request or the configured mode says postcopy', () => {
  fc.assert(
    fc.property(questions, (question) => {
      const policy = { ...question.policy, postcopy: 'never' as const };
      const choice = chooseMode({ ...question, policy });
      return (
        !choice.ok ||
        choice.value.mode !== 'postcopy' ||
        question.wanted === 'postcopy' ||
        policy.mode === 'postcopy'
      );
    }),
  );
});

test('a unit that is small enough to be held is so whatever it writes, and a smaller one too', () => {
  fc.assert(
    fc.property(questions, fc.double({ min: 0, max: 1, noNaN: true }), (question, part) => {
      const auto = {
        ...question,
        wanted: 'auto' as const,
        policy: { ...question.policy, mode: 'auto' as const },
      };
      const lazyBytes = Math.min(
        question.lazyBytes,
        Math.floor((question.policy.copyWithinMs * question.bandwidthBytesPerS) / 1000),
      );
      return [lazyBytes, Math.floor(part * lazyBytes)].every((bytes) => {
        const choice = chooseMode({ ...auto, lazyBytes: bytes });
        return choice.ok && choice.value.mode === 'copy';
      });
    }),
  );
});

test('expected gaps are finite, never below the least, and none is shorter than where memory follows', () => {
  fc.assert(
    fc.property(questions, (question) => {
      const gaps = predictGaps(question);
      const leastMs = gaps.postcopy ?? BASE_GAP_MS;
      return Object.values(gaps).every((ms) => Number.isFinite(ms) && ms >= leastMs);
    }),
  );
});

test('a reason is one line without an end, and says what each way would cost', () => {
  fc.assert(
    fc.property(questions, (question) => {
      const choice = chooseMode(question);
      const text = choice.ok ? choice.value.reason : formatRefusal(choice.error);
      return !/[\n]|\.$|undefined|NaN/.test(text) && (!choice.ok || text.includes('expected gap: copy '));
    }),
  );
});

test('the faster it writes, the less pre-copy pays', () => {
  fc.assert(
    fc.property(fc.nat(), fc.nat(), fc.integer({ min: 1 }), (one, other, bandwidthBytesPerS) => {
      const [slow, fast] = [Math.min(one, other), Math.max(one, other)].map((dirtyBytesPerS) =>
        precopyPays({ dirtyBytesPerS, bandwidthBytesPerS }),
      );
      return slow === true || fast === false;
    }),
  );
});
