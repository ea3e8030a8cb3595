// Tests the split-brain check: after a reboot, a home node restarts a job from its checkpoint only if no
// other node can still be running the job. A job is a process tree that krg checkpoints periodically.
import { findPossibleLiveCopy } from '../../../../../agent/checkpoint/jobs/split-brain-check';
import type { AgentContext } from '../../../../../agent/context';

type Reply = { readonly ok: boolean; readonly value?: { readonly processes: readonly object[] } };

const contextWith = (reply: Reply): Pick<AgentContext, 'config' | 'peers'> =>
  ({
    config: { limits: { remote_timeout_s: 60 } },
    peers: { otherNodes: [{ id: 2, name: 'n2' }], call: () => Promise.resolve(reply) },
  }) as unknown as Pick<AgentContext, 'config' | 'peers'>;

test.each([
  ['has no process of the job', { ok: true, value: { processes: [] } }, 0, undefined],
  [
    'still has the job',
    { ok: true, value: { processes: [{}] } },
    1e9,
    'n2 still has a copy of the job and is about to kill it',
  ],
  ['does not reply', { ok: false }, 59_000, 'n2 is unreachable and may still run the job'],
  ['has been silent for so long that any copy there is frozen', { ok: false }, 61_000, undefined],
])(
  'decides whether a copy may be running when the other node %s',
  async (_label, reply, uptimeMs, expectedReason) => {
    const reason = await findPossibleLiveCopy(contextWith(reply), [65_602], uptimeMs);
    if (expectedReason === undefined) expect(reason).toBeUndefined();
    else expect(reason).toContain(expectedReason);
  },
);
