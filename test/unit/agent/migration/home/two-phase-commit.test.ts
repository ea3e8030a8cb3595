// Tests when the two-phase commit calls each method of a participant, and how it treats a participant's errors.
import { setImmediate } from 'node:timers/promises';
import type { AgentContext } from '../../../../../agent/context';
import { TwoPhaseCommit, type Participant } from '../../../../../agent/migration/home/two-phase-commit';
import { planMigration } from '../../../../../agent/migration/protocol/home-record';

beforeEach(() => jest.spyOn(performance, 'now').mockReturnValue(0)); // the target's vote never gets stale
afterEach(() => jest.restoreAllMocks());

/**
 * Runs a transaction with the participants `a` and `b`, in which the call named `failing` throws.
 *
 * @param generation 0 for a tree that leaves its home node for the first time
 * @param answerResume resolves when the target answers Resume
 */
async function run(
  failing?: string,
  generation = 0,
  answerResume?: (calls: string[]) => Promise<unknown>,
): Promise<{ calls: string[]; outcome: string; logged: string[] }> {
  const calls: string[] = [];
  const logged: string[] = [];
  const record = (name: string): void => {
    calls.push(name);
    if (name === failing) throw new Error(`${name} failed`);
  };
  const recordLater = (name: string) => (): Promise<void> => Promise.resolve().then(() => record(name));
  const participant = (name: string): Participant => ({
    name,
    duringRestore: recordLater(`${name}.duringRestore`),
    prepare: recordLater(`${name}.prepare`),
    check: () => {
      record(`${name}.check`);
      if (name === 'b') queueMicrotask(() => calls.push('other code'));
    },
    commit: () => record(`${name}.commit`),
    abort: recordLater(`${name}.abort`),
    release: (isCommitted) => record(`${name}.release ${isCommitted}`),
  });
  const agent = {
    peers: {
      self: { id: 1 },
      call: async (_node: number, method: string) => {
        calls.push(method);
        if (method === 'Resume') await answerResume?.(calls);
        return { ok: true, value: { refusal: null, steps: [] } };
      },
    },
    log: { error: (_fields: object, message: string) => logged.push(message) },
  } as unknown as AgentContext;
  const plan = planMigration(1, undefined, { pid: 65_602, target: 2, migrationId: 1 }, 1);
  const commit = new TwoPhaseCommit(agent, {
    plan: { ...plan, before: { ...plan.before, generation } },
    target: { id: 2, name: 'n2', address: '', port: 0 },
    sourceNode: 1,
    restoreTimeoutMs: 1000,
    participants: [participant('a'), participant('b')],
    describe: recordLater('describe'),
    prepare: recordLater('prepare'),
    dump: recordLater('dump'),
    writeRecord: () => record('writeRecord'),
    endSource: recordLater('endSource'),
    thawSource: recordLater('thawSource'),
  });
  const outcome = await commit.run().then(
    () => 'committed',
    (error: unknown) => (error as Error).message,
  );
  return { calls, outcome, logged };
}

const COMMITTED_CALLS = [
  ...['describe', 'prepare', 'dump', 'AwaitPaused', 'a.duringRestore', 'b.duringRestore'],
  ...['a.prepare', 'b.prepare', 'a.check', 'b.check', 'writeRecord', 'a.commit', 'other code', 'b.commit'],
  ...['Resume', 'endSource', 'a.release true', 'b.release true'],
];
const RELEASE_CALLS = ['a.release false', 'b.release false'];

test('runs no other code between the last check and the commit', async () => {
  expect(await run()).toEqual({ calls: COMMITTED_CALLS, outcome: 'committed', logged: [] });
});

test('discards a guest even while the target does not answer Resume', async () => {
  const { outcome } = await run(undefined, 3, async (calls) => {
    while (!calls.includes('endSource')) await setImmediate();
  });
  expect(outcome).toBe('committed');
});

test.each(['dump', 'a.duringRestore', 'b.prepare', 'a.check', 'writeRecord'])(
  'aborts all participants, then the target, then the source when %s fails',
  async (failing) => {
    const { calls, outcome } = await run(failing);
    expect(outcome).toBe(`${failing} failed`);
    expect(calls.slice(-6)).toEqual(['a.abort', 'b.abort', 'Abort', 'thawSource', ...RELEASE_CALLS]);
    expect(calls).not.toContain('a.commit');
  },
);

test.each(['describe', 'prepare'])('does not wait for the target after %s fails', async (failing) => {
  const { calls } = await run(failing);
  expect(calls.slice(-6)).toEqual([failing, 'a.abort', 'b.abort', 'thawSource', ...RELEASE_CALLS]);
});

test.each(['a.commit', 'b.commit', 'endSource', 'a.release true'])(
  'completes a committed transaction and logs the error when %s fails',
  async (failing) => {
    const { calls, outcome, logged } = await run(failing);
    expect([calls.filter((call) => call !== 'other code'), outcome, logged.length]).toEqual([
      COMMITTED_CALLS.filter((call) => call !== 'other code'),
      'committed',
      1,
    ]);
  },
);
