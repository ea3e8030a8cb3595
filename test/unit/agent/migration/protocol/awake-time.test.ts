// Tests that the timeouts of the migration protocol count only the time during which the measuring agent was
// running. A stalled agent must not declare its peers dead on waking up. A tick is late, and indicates a
// stall, if more than STALL_THRESHOLD_MS have passed since the previous tick.
import {
  STALL_THRESHOLD_MS,
  tickAwakeTime,
  startAwakeTime,
  type AwakeTime,
} from '../../../../../agent/platform/daemon/awake-time';
import type { Disk, KernelCopy } from '../../../../sim/protocol/model/messages';
import { DEFAULT_PROTOCOL } from '../../../../sim/protocol/model/state';
import { protocolStep, startProtocol, type ProtocolStep } from '../../../../sim/protocol/model/step';

const afterTicks = (times: readonly number[]): AwakeTime => times.reduce(tickAwakeTime, startAwakeTime(0));
const emptyDisk: Disk = { homes: new Map(), frozen: new Map(), guests: new Map() };
const [PID, HOME, REMOTE] = [65_601, 1, 2];

const atHome = (): ProtocolStep =>
  startProtocol(
    HOME,
    DEFAULT_PROTOCOL,
    1,
    { ...emptyDisk, homes: new Map([[PID, { node: REMOTE, generation: 1, source: HOME }]]) },
    [{ pid: PID, generation: 0, state: 'deputy' }],
    0,
  );
const atRemote = (): ProtocolStep => {
  const guest: KernelCopy = { pid: PID, generation: 1, state: 'running' };
  return startProtocol(
    REMOTE,
    DEFAULT_PROTOCOL,
    1,
    {
      ...emptyDisk,
      guests: new Map([
        [PID, { tree: { pid: PID, generation: 1, migrationId: 0 }, home: HOME, isPaused: false }],
      ]),
    },
    [guest],
    0,
  );
};

/**
 * Runs the protocol's ticks until `untilMs` without any reply from the peer. Returns the last step, and the
 * time at which the node gave up on the peer, if it did.
 */
function runTicks(
  initial: ProtocolStep,
  fromMs: number,
  untilMs: number,
  minStepMs = 1,
): { step: ProtocolStep; endedMs: number | undefined } {
  let step = initial;
  for (let now = fromMs; now <= untilMs; now = Math.max(now + minStepMs, step.nextDueMs)) {
    step = protocolStep(step.state, { kind: 'tick' }, now);
    if (step.effects.some(({ kind }) => kind === 'end-deputy' || kind === 'suspend'))
      return { step, endedMs: now };
  }
  return { step, endedMs: undefined };
}

test('counts the time between ticks, except for a stall', () => {
  expect(afterTicks([1_000, 2_000, 2_000 + STALL_THRESHOLD_MS]).ms).toBe(2_000 + STALL_THRESHOLD_MS);
  expect(afterTicks([1_000, 90_000, 91_000]).ms).toBe(2_000);
});

test('counts the threshold from the second late tick in a row, and nothing if the clock goes back', () => {
  expect(afterTicks([1_000, 90_000, 180_000, 270_000]).ms).toBe(1_000 + 2 * STALL_THRESHOLD_MS);
  expect(afterTicks([1_000, 500, 600]).ms).toBe(1_100);
});

describe.each([
  ['home', atHome, DEFAULT_PROTOCOL.remoteTimeoutMs],
  ['remote', atRemote, DEFAULT_PROTOCOL.homeTimeoutMs],
] as const)('a %s node that receives no replies', (_, start, timeoutMs) => {
  test('gives up on the peer after the timeout', () => {
    const { endedMs = 0 } = runTicks(start(), 0, 10 * timeoutMs);
    expect(endedMs).toBeGreaterThan(timeoutMs);
    expect(endedMs).toBeLessThan(1.5 * timeoutMs);
  });

  test('does not give up on waking from a stall, but does if the silence continues', () => {
    const before = runTicks(start(), 0, timeoutMs - 10_000);
    expect(before.endedMs).toBeUndefined();
    const wokenMs = 10 * timeoutMs;
    const after = runTicks(before.step, wokenMs, wokenMs + 3_000);
    expect(after.endedMs).toBeUndefined();
    expect(runTicks(after.step, wokenMs + 4_000, 20 * timeoutMs).endedMs).toBeLessThan(wokenMs + timeoutMs);
  });

  test('still gives up if the agent runs only every 20 seconds', () => {
    expect(runTicks(start(), 0, 20 * timeoutMs, 20_000).endedMs).toBeGreaterThan(timeoutMs);
  });
});
