// Tests which refusals make the preflight scan a running process tree again.
import { repeatRacedScan } from '../../../../../agent/migration/preflight/scan-races';
import { refusal, type Refusal } from '../../../../../proto/errors';

const RACED = refusal('connected-to-local-process', { pid: 65_601, fd: 3, node: 'n2' });
const PERMANENT = refusal('device-open', { pid: 65_601, fd: 3, path: '/dev/kvm' });

test.each([
  ['repeats a raced scan until a scan succeeds', [RACED, RACED], undefined, 3],
  ['does not repeat a refusal that no race can cause', [PERMANENT], PERMANENT, 1],
  ['returns a refusal that persists', Array<Refusal>(11).fill(RACED), RACED, 10],
])('%s', async (_title, refusals, expected, scanCount) => {
  let count = 0;
  const scan = (): Promise<Refusal | undefined> => Promise.resolve(refusals[count++]);
  expect([await repeatRacedScan(scan, (result) => result), count]).toEqual([expected, scanCount]);
});
