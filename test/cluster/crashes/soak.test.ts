// Runs three minutes of the soak test (docs/development/soak.md). A failure prints a plan that replays it.
import { parseOptions } from '../../soak/options';
import { runSoak } from '../../soak/soak';

test('self-checking jobs survive three minutes of random migrations and faults', async () => {
  await expect(
    runSoak(parseOptions(['--minutes', '3', '--seed', '53']), () => undefined),
  ).resolves.toBeUndefined();
}, 900_000);
