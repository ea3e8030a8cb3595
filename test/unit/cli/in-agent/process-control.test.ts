// Tests how krgkill, krgpkill and krgrenice split a long list of targets into requests.
import type { LocalAgent } from '../../../../cli/in-agent/agent-client';
import { describeFailure, requestControl, succeeded } from '../../../../cli/in-agent/process-control';
import { MAX_CONTROL_TARGETS } from '../../../../proto/field-rules';
import { ok, refuse } from '../../../../proto';
import { captureTerminal } from '../standalone/captured-terminal';

const TARGETS = Array.from({ length: 2 * MAX_CONTROL_TARGETS + 1 }, (_, id) => ({ kind: 'process', id }));

/** Signals TARGETS through an agent that times out after `answeredRequests` requests. */
async function signalAll(answeredRequests: number): Promise<{
  results: Awaited<ReturnType<typeof requestControl>>;
  sizes: number[];
  stderr: string;
}> {
  const sizes: number[] = [];
  const control: LocalAgent['control'] = ({ targets = [] }) =>
    Promise.resolve(
      sizes.push(targets.length) > answeredRequests
        ? refuse('agent-timeout', { socketPath: 'krgd.sock', seconds: 12 })
        : ok({ results: targets.map(({ id }) => ({ errno: 0, message: '', oldPriority: Number(id) })) }),
    );
  const terminal = captureTerminal('krgkill');
  const action = { action: 'kill', value: 15, targets: TARGETS } as const;
  return {
    results: await requestControl({ control } as LocalAgent, action, terminal),
    sizes,
    stderr: terminal.err(),
  };
}

test('returns the results of all requests in the order of the targets', async () => {
  const { results, sizes } = await signalAll(Infinity);
  expect(sizes).toEqual([MAX_CONTROL_TARGETS, MAX_CONTROL_TARGETS, 1]);
  expect(results).toEqual(TARGETS.map(({ id }) => ({ errno: 0, message: '', oldPriority: id })));
});

test('prints the error once if the first request fails', async () => {
  const { results, stderr } = await signalAll(0);
  expect(results).toBeGreaterThan(0);
  expect(stderr.match(/did not respond/g)).toHaveLength(1);
});

test('keeps the earlier results if a later request fails, and sends no further request', async () => {
  const { results, sizes } = await signalAll(1);
  if (typeof results === 'number') throw new Error('the earlier results are lost');
  expect(sizes).toHaveLength(2);
  const failures = results.slice(MAX_CONTROL_TARGETS).map(describeFailure);
  expect(results.slice(0, MAX_CONTROL_TARGETS).every(succeeded)).toBe(true);
  expect(failures).toHaveLength(MAX_CONTROL_TARGETS + 1);
  expect([...new Set(failures)]).toEqual([expect.stringContaining('did not respond within 12 s')]);
});
