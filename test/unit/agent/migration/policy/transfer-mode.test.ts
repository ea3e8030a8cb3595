// Tests the choice of the memory transfer mode (copy, pre-copy or post-copy), and the explanation that the
// user sees.
import * as fc from 'fast-check';
import { MIGRATION_MODES, REQUESTED_MODES } from '../../../../../proto';
import { formatRefusal } from '../../../../../proto/errors';
import {
  BASE_DOWNTIME_MS,
  chooseMode,
  precopyConverges,
  predictDowntimes,
  type ModeChoice,
  type ModeInput,
} from '../../../../../agent/migration/policy/transfer-mode';
import { refusalText } from '../../../../helpers/refusal-matchers';

const MIB = 1 << 20;
const GIB = 1 << 30;

const anInput = (overrides: Partial<ModeInput> = {}): ModeInput => ({
  subject: '65601 (awk)',
  wanted: 'auto',
  lazyBytes: GIB,
  eagerBytes: 0,
  dirtyBytesPerS: undefined,
  bandwidthBytesPerS: 512 * MIB,
  noPrecopyReason:
    'the kernel of the source node has no dirty page tracking (available in Linux 6.7 and later)',
  policy: { mode: 'auto', postcopy: 'auto', postcopyMinBytes: 0, copyWithinMs: 20 },
  ...overrides,
});

function choiceOf(overrides: Partial<ModeInput>): ModeChoice {
  const choice = chooseMode(anInput(overrides));
  if (!choice.ok) throw new Error(choice.error.message);
  return choice.value;
}

const refusalOf = (overrides: Partial<ModeInput>): string => {
  const choice = chooseMode(anInput(overrides));
  if (choice.ok) throw new Error(`it moves by ${choice.value.mode}`);
  expect(choice.error.kind).toBe('cannot-move');
  return formatRefusal(choice.error);
};

const FROZEN_TEXT = 'copying 1.0 GiB would take 2.0 s at 512 MiB/s';

test.each<[Partial<ModeInput>, string, string]>([
  [{}, 'postcopy', `${FROZEN_TEXT}; expected downtime: copy 2.1 s, postcopy 60 ms`],
  [
    { lazyBytes: 0, eagerBytes: 5 * MIB },
    'copy',
    'no memory is eligible for postcopy; expected downtime: copy 70 ms',
  ],
  [
    { lazyBytes: 10 * MIB },
    'copy',
    'copying 10 MiB would take 20 ms at 512 MiB/s, which is fast enough; expected downtime: copy 80 ms, postcopy 60 ms',
  ],
  [
    { noPrecopyReason: undefined },
    'postcopy',
    `${FROZEN_TEXT}; expected downtime: copy 2.1 s, postcopy 60 ms, precopy 1.1 s`,
  ],
  [
    { noPrecopyReason: undefined, noPostcopyReason: 'n2 has no userfaultfd' },
    'precopy',
    `${FROZEN_TEXT}, but n2 has no userfaultfd, and the dirty rate is not known yet; expected downtime: copy 2.1 s, precopy 1.1 s`,
  ],
  [
    { noPrecopyReason: undefined, noPostcopyReason: 'n2 has no userfaultfd', dirtyBytesPerS: 256 * MIB },
    'precopy',
    `${FROZEN_TEXT}, but n2 has no userfaultfd, and the dirty rate is 256 MiB/s; expected downtime: copy 2.1 s, precopy 1.2 s`,
  ],
  [
    { noPrecopyReason: undefined, noPostcopyReason: 'n2 has no userfaultfd', dirtyBytesPerS: 300 * MIB },
    'copy',
    `${FROZEN_TEXT}, but n2 has no userfaultfd; expected downtime: copy 2.1 s, precopy 1.3 s`,
  ],
  [
    { noPrecopyReason: undefined, noPostcopyReason: 'n2 has no userfaultfd', lazyBytes: 46 * GIB },
    'copy',
    'copying 46 GiB would take 92 s at 512 MiB/s, but n2 has no userfaultfd; expected downtime: copy 92 s, precopy 46 s',
  ],
  [
    { noPrecopyReason: undefined, noPostcopyReason: 'n2 has no userfaultfd', bandwidthBytesPerS: 2 * GIB },
    'copy',
    'copying 1.0 GiB would take 500 ms at 2.0 GiB/s, but n2 has no userfaultfd; expected downtime: copy 560 ms, precopy 1.1 s',
  ],
  [
    { noPostcopyReason: 'n2 has no userfaultfd' },
    'copy',
    `${FROZEN_TEXT}, but n2 has no userfaultfd; expected downtime: copy 2.1 s`,
  ],
  [
    { policy: { ...anInput().policy, postcopy: 'never' } },
    'copy',
    `${FROZEN_TEXT}, but postcopy is set to "never"; expected downtime: copy 2.1 s, postcopy 60 ms`,
  ],
  [
    { policy: { ...anInput().policy, postcopyMinBytes: 2 * GIB } },
    'copy',
    `${FROZEN_TEXT}, but postcopy is used only from 2.0 GiB; expected downtime: copy 2.1 s, postcopy 60 ms`,
  ],
  [
    { policy: { ...anInput().policy, mode: 'copy' } },
    'copy',
    'set in the configuration; expected downtime: copy 2.1 s, postcopy 60 ms',
  ],
  [
    { policy: { ...anInput().policy, mode: 'precopy' }, noPostcopyReason: 'n2 is old' },
    'copy',
    'the configured mode precopy is unavailable: the kernel of the source node has no dirty page tracking (available in Linux 6.7 and later); ' +
      `${FROZEN_TEXT}, but n2 is old; expected downtime: copy 2.1 s`,
  ],
  [{ wanted: 'copy' }, 'copy', 'requested explicitly; expected downtime: copy 2.1 s, postcopy 60 ms'],
  [
    { wanted: 'postcopy', policy: { ...anInput().policy, postcopy: 'never' } },
    'postcopy',
    'requested explicitly; expected downtime: copy 2.1 s, postcopy 60 ms',
  ],
  [
    { wanted: 'postcopy', lazyBytes: 0 },
    'copy',
    'no memory is eligible for postcopy; expected downtime: copy 60 ms',
  ],
])('for %j chooses %s', (overrides, mode, reason) => {
  expect(choiceOf(overrides)).toMatchObject({ mode, reason });
});

test('refuses a requested mode that is unavailable, and suggests the available modes', () => {
  expect(refusalOf({ wanted: 'precopy' })).toMatch(
    refusalText('mode-unavailable', '65601 (awk)', 'precopy', 'Linux 6.7', 'copy or postcopy'),
  );
  expect(refusalOf({ wanted: 'postcopy', noPostcopyReason: 'n2 has no userfaultfd' })).toMatch(
    refusalText('mode-unavailable', '65601 (awk)', 'postcopy', 'n2 has no userfaultfd', ' copy '),
  );
});

const arbitraryBytes = fc.nat({ max: 64 * GIB });
const arbitraryInputs = fc.record({
  subject: fc.constant('1 (x)'),
  wanted: fc.constantFrom(...REQUESTED_MODES),
  lazyBytes: arbitraryBytes,
  eagerBytes: arbitraryBytes,
  dirtyBytesPerS: fc.option(fc.nat({ max: 8 * GIB }), { nil: undefined }),
  bandwidthBytesPerS: fc.integer({ min: 1, max: 16 * GIB }),
  noPrecopyReason: fc.constantFrom(undefined, 'no tracking'),
  noPostcopyReason: fc.option(fc.constant('n2 is old'), { nil: undefined }),
  policy: fc.record({
    mode: fc.constantFrom(...REQUESTED_MODES),
    postcopy: fc.constantFrom('auto' as const, 'never' as const),
    postcopyMinBytes: arbitraryBytes,
    copyWithinMs: fc.nat({ max: 10_000 }),
  }),
});

test('chooses only available modes, and refuses only an explicitly requested mode', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, (input) => {
      const choice = chooseMode(input);
      if (!choice.ok) {
        const impossible =
          input.wanted === 'precopy'
            ? input.noPrecopyReason !== undefined
            : input.wanted === 'postcopy' && input.noPostcopyReason !== undefined;
        return impossible;
      }
      const { mode, downtimesMs } = choice.value;
      return (
        (mode !== 'precopy' || input.noPrecopyReason === undefined) &&
        (mode !== 'postcopy' || (input.noPostcopyReason === undefined && input.lazyBytes > 0)) &&
        downtimesMs[mode] !== undefined
      );
    }),
  );
});

test('uses the requested mode, except post-copy for a tree without eligible memory', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, fc.constantFrom(...MIGRATION_MODES), (input, wanted) => {
      const choice = chooseMode({ ...input, wanted });
      return !choice.ok || choice.value.mode === wanted || (wanted === 'postcopy' && input.lazyBytes === 0);
    }),
  );
});

test('honors postcopy = "never" unless the request or the configured mode is postcopy', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, (input) => {
      const policy = { ...input.policy, postcopy: 'never' as const };
      const choice = chooseMode({ ...input, policy });
      return (
        !choice.ok ||
        choice.value.mode !== 'postcopy' ||
        input.wanted === 'postcopy' ||
        policy.mode === 'postcopy'
      );
    }),
  );
});

test('chooses copy for any tree that can be sent within copyWithinMs, regardless of the dirty rate', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, fc.double({ min: 0, max: 1, noNaN: true }), (input, fraction) => {
      const auto = {
        ...input,
        wanted: 'auto' as const,
        policy: { ...input.policy, mode: 'auto' as const },
      };
      const lazyBytes = Math.min(
        input.lazyBytes,
        Math.floor((input.policy.copyWithinMs * input.bandwidthBytesPerS) / 1000),
      );
      return [lazyBytes, Math.floor(fraction * lazyBytes)].every((bytes) => {
        const choice = chooseMode({ ...auto, lazyBytes: bytes });
        return choice.ok && choice.value.mode === 'copy';
      });
    }),
  );
});

test('predicts finite downtimes that are never below the base downtime or that of post-copy', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, (input) => {
      const downtimes = predictDowntimes(input);
      const minMs = downtimes.postcopy ?? BASE_DOWNTIME_MS;
      return Object.values(downtimes).every((ms) => Number.isFinite(ms) && ms >= minMs);
    }),
  );
});

test('gives a one-line reason without a final period that lists the expected downtimes', async () => {
  await fc.assert(
    fc.property(arbitraryInputs, (input) => {
      const choice = chooseMode(input);
      const text = choice.ok ? choice.value.reason : formatRefusal(choice.error);
      return (
        !/[\n]|\.$|undefined|NaN/.test(text) && (!choice.ok || text.includes('expected downtime: copy '))
      );
    }),
  );
});

test('never expects pre-copy to converge at a higher dirty rate if it diverges at a lower rate', async () => {
  await fc.assert(
    fc.property(fc.nat(), fc.nat(), fc.integer({ min: 1 }), (first, second, bandwidthBytesPerS) => {
      const [slow, fast] = [Math.min(first, second), Math.max(first, second)].map((dirtyBytesPerS) =>
        precopyConverges({ dirtyBytesPerS, bandwidthBytesPerS }),
      );
      return slow === true || fast === false;
    }),
  );
});
