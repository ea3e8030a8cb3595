// Replays the corpus of every TypeScript fuzz target, and the inputs that have failed the target. See
// docs/development/fuzzing.md.
import { fuzzTargets, storedInputs } from '../fuzz/corpus';
import type { FuzzTarget } from '../fuzz/input';

test.each(fuzzTargets('.ts'))(
  'the fuzz target %s survives its corpus',
  async (target) => {
    const { fuzz } = jest.requireActual<{ fuzz: FuzzTarget }>(`../fuzz/targets/${target}`);
    const inputs = storedInputs(target);
    expect(inputs).not.toEqual([]);
    for (const input of inputs) await fuzz(Buffer.from(input, 'hex'), () => undefined);
  },
  120_000,
);
