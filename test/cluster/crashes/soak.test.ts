// Runs three minutes of the soak test (docs/development/soak.md). A failure prints a plan that replays it.
import { parseOptions } from '../../soak/options';
import { runSoak } from '../../soak/soak';

// No job may be harmed by these faults. `npm run test:soak` also injects the destructive kinds.
const OPTIONS = parseOptions(['--minutes', '3', '--seed', '53', '--faults', 'drain,agent,stall,partition']);

test('self-checking jobs survive three minutes of random migrations and faults', async () => {
  await expect(runSoak(OPTIONS, () => undefined)).resolves.toBeUndefined();
}, 900_000);
