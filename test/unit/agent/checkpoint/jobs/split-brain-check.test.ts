// After a start of its home a job is begun again only when no other node can be running it.
import { findPossibleLiveCopy } from '../../../../../agent/checkpoint/jobs/split-brain-check';
import type { AgentContext } from '../../../../../agent/context';

type Reply = { readonly ok: boolean; readonly value?: { readonly processes: readonly object[] } };

const contextWith = (reply: Reply): Pick<AgentContext, 'config' | 'peers'> =>
  ({
    config: { limits: { remote_timeout_s: 60 } },
    peers: { otherNodes: [{ id: 2, name: 'n2' }], call: () => Promise.resolve(reply) },
  }) as unknown as Pick<AgentContext, 'config' | 'peers'>;

test.each([
  ['has none of it', { ok: true, value: { processes: [] } }, 0, undefined],
  [
    'has it',
    { ok: true, value: { processes: [{}] } },
    1e9,
    'n2 still has a copy of the job and is about to kill it',
  ],
  ['is silent', { ok: false }, 59_000, 'n2 is unreachable and may still run the job'],
  ['was silent for so long that it stands still there', { ok: false }, 61_000, undefined],
])('another node %s', async (_label, reply, uptimeMs, expectedReason) => {
  const reason = await findPossibleLiveCopy(contextWith(reply), [65_602], uptimeMs);
  if (expectedReason === undefined) expect(reason).toBeUndefined();
  else expect(reason).toContain(expectedReason);
});
