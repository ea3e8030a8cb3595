// Tests the order of the steps in which a home node coordinates the migration of a process tree, and the
// rollback after a step has failed. See docs/design/migration-protocol.md.
import { tmpdir } from 'node:os';
import type { DumpReply__Output, Outcome__Output, TreeDescription__Output } from '../../../../../proto';
import { refusal } from '../../../../../proto/errors';
import { RunningTreeSource } from '../../../../../agent/migration/home/migration-source';
import { TreeMigration } from '../../../../../agent/migration/home/tree-migration';
import type { AgentContext } from '../../../../../agent/context';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';
import { planMigration } from '../../../../../agent/migration/protocol/home-record';

jest.mock('../../../../../agent/platform/native/account-check', () => ({
  whyAccountRefused: () => Promise.resolve(undefined),
}));

const PID = 65_602;
const SUCCESS: Outcome__Output = {
  refusal: null,
  usage: null,
  fileRoundTrips: null,
  steps: [],
  hasHeldFiles: false,
};
const MEMBERS = [{ pid: PID, ppid: 1, comm: 'awk', args: [], capabilities: '', uid: 0, userName: '' }];
const DUMP_REPLY: DumpReply__Output = {
  refusal: null,
  processes: MEMBERS,
  channels: [],
  ppid: 1,
  steps: [],
  mode: 'copy',
  limits: null,
  modeReason: 'it is small',
  hasNewOrphans: false,
  mustEndFirst: false,
};
const REPLIES: Readonly<Record<string, object>> = {
  Describe: {
    refusal: null,
    description: {
      processes: MEMBERS,
      sockets: [],
      user: { uid: 1000, gid: 1000, groups: [] },
    } as unknown as TreeDescription__Output,
  },
  Prepare: { refusal: null, data: null },
  Dump: DUMP_REPLY,
};
const REMOTE_RECORD: HomeRecord = {
  pid: PID,
  comm: 'awk',
  generation: 3,
  migrationId: 1,
  node: 2,
  nmigs: 3,
  ppid: 1,
  pids: [PID],
  unreportedKills: [],
  visited: [1, 2],
  owner: { kind: 'root' },
  channels: [],
};

// The target's vote is its report that the copy is paused. A vote of this age must be confirmed.
const STALE_AFTER_MS = 5;
let nowMs = 0; // the fake clock, which only tests advance
beforeEach(() => jest.spyOn(performance, 'now').mockImplementation(() => nowMs));
afterEach(() => jest.restoreAllMocks());

interface Faults {
  /** The name of the RPC that is refused, or "commit". */
  readonly refusedCall?: string;
  /** The name of the RPC that gets no reply. */
  readonly lostCall?: string;
  readonly isKilled?: boolean;
  /** Replaces entries of `REPLIES`. */
  readonly replies?: Readonly<Record<string, object>>;
  /** The failpoint at which the clock advances (`slowAt`) or an exception is thrown (`throwsAt`). */
  readonly slowAt?: string;
  readonly throwsAt?: string;
}

/** Runs a migration to node 3. Returns the home node's actions in order, and the outcome. */
async function runMigration(
  oldRecord: HomeRecord | undefined,
  faults: Faults = {},
): Promise<{ actions: string[]; outcome: string }> {
  const actions: string[] = [];
  const record = oldRecord === undefined || faults.isKilled !== true ? oldRecord : { ...oldRecord, pids: [] };
  const remoteTree = record && {
    record,
    suspend: () => actions.push('suspend'),
    resume: () => actions.push('resume'),
  };
  const agent = {
    config: { paths: { run: tmpdir(), state: tmpdir() } },
    peers: {
      self: { id: 1, name: 'n1' },
      name: (id: number) => `n${id}`,
      call: (id: number, call: string) => {
        actions.push(`${call} ${id}`);
        const refusal = { kind: 'failed', message: `no ${call}`, runnable: 0 };
        if (faults.lostCall === call) return Promise.resolve({ ok: false, error: refusal });
        return Promise.resolve({
          ok: true,
          value:
            faults.refusedCall === call
              ? { ...SUCCESS, refusal }
              : ({ ...REPLIES, ...faults.replies }[call] ?? SUCCESS),
        });
      },
    },
    failpoints: {
      trigger: (name: string) => {
        if (faults.slowAt === name) nowMs += STALE_AFTER_MS;
        return faults.throwsAt === name ? Promise.reject(new Error(name)) : Promise.resolve();
      },
    },
    remoteTrees: {
      get: () => remoteTree,
      commitMigration: () => {
        actions.push('commit');
        if (faults.refusedCall === 'commit') throw new Error('no commit');
        return {};
      },
      join: () => Promise.resolve(actions.push('join')),
    },
    fileServers: {
      describe: () => Promise.resolve({}),
      find: () => Promise.resolve(undefined),
      setSavepoint: async () => (actions.push('mark'), []),
    },
    departureImages: { checkpointOf: () => undefined },
    homeLocks: { settle: () => undefined },
    homeSockets: { settle: () => Promise.resolve() },
    table: { byPid: () => undefined },
    log: { error: () => undefined, warn: () => undefined },
    journal: { add: () => undefined },
  } as unknown as AgentContext;
  const originals = {
    findKilledProcess: () => (faults.isKilled === true ? PID : undefined),
    deputyAttributes: () => ({}),
    outerPids: () => undefined,
    becomeDeputies: () => Promise.resolve(actions.push('deputies') > 0),
  };
  const plan = planMigration(1, oldRecord, { pid: PID, target: 3, migrationId: 40 }, 1);
  const target = { id: 3, name: 'n3', address: '', port: 0 };
  const migration = new TreeMigration(
    agent,
    originals,
    plan,
    new RunningTreeSource(agent, plan),
    target,
    oldRecord,
    {
      actor: { uid: 0, gid: 0, pid: 0 },
      limitRunnable: 0,
      mode: '',
      nodeFiles: false,
      nodeNetwork: false,
    },
  );
  const outcome = await migration.run().then(
    ({ node }) => `runs on ${node}`,
    (error: unknown) => (error as Error).message,
  );
  return { actions, outcome };
}

const FIRST_MIGRATION_CALLS = [
  'Describe 1',
  'ExpectDump 1',
  'Prepare 3',
  'Dump 1',
  'AwaitPaused 3',
  'CheckFiles 1',
  'commit',
  'Resume 3',
];

test('leaves deputies after a migration from the home node, and discards the source copy after a later migration', async () => {
  expect(await runMigration(undefined)).toEqual({
    actions: [...FIRST_MIGRATION_CALLS, 'deputies', 'join'],
    outcome: 'runs on 3',
  });
  expect(await runMigration(REMOTE_RECORD)).toEqual({
    actions: [
      'Describe 2',
      'ExpectDump 2',
      'Prepare 3',
      'suspend',
      'Dump 2',
      'AwaitPaused 3',
      'CheckFiles 2',
      'commit',
      'Resume 3',
      'Discard 2',
      'join',
    ],
    outcome: 'runs on 3',
  });
});

test("sets a job's file savepoint for the target just before the commit, while no copy runs", async () => {
  const checkpoint = { directory: '', version: 1, survives: true, streams: [], savepoints: [] };
  const { actions } = await runMigration({ ...REMOTE_RECORD, checkpoint });
  expect(actions.slice(4, 9)).toEqual(['Dump 2', 'AwaitPaused 3', 'CheckFiles 2', 'mark', 'commit']);
});

test("does not query the source if the target has opened the source's files", async () => {
  const replies = { AwaitPaused: { ...SUCCESS, hasHeldFiles: true } };
  const { actions } = await runMigration(REMOTE_RECORD, { replies });
  expect(actions.slice(4, 7)).toEqual(['Dump 2', 'AwaitPaused 3', 'commit']);
});

test('commits if the source has become unreachable since the dump', async () => {
  expect((await runMigration(REMOTE_RECORD, { lostCall: 'CheckFiles' })).outcome).toBe('runs on 3');
});

test('discards a conflicting source copy first, and resumes the tree even without a reply', async () => {
  const replies = { Dump: { ...DUMP_REPLY, mustEndFirst: true } };
  const { actions } = await runMigration(REMOTE_RECORD, { replies, lostCall: 'Discard' });
  expect(actions.slice(-4)).toEqual(['commit', 'Discard 2', 'Resume 3', 'join']);
});

test('confirms a stale vote with the target before the commit', async () => {
  const { actions } = await runMigration(undefined, { slowAt: 'home-restored' });
  expect(actions.slice(4, 8)).toEqual(['AwaitPaused 3', 'CheckFiles 1', 'StillPaused 3', 'commit']);
});

test.each<[string, Faults, string]>([
  ['the dump fails', { refusedCall: 'Dump' }, 'no Dump'],
  ['the restore fails', { refusedCall: 'AwaitPaused' }, 'no AwaitPaused'],
  ['a file has been replaced', { refusedCall: 'CheckFiles' }, 'no CheckFiles'],
  [
    'the target has lost the paused copy',
    { refusedCall: 'StillPaused', slowAt: 'home-restored' },
    'no StillPaused',
  ],
  [
    'the process is killed on the home node',
    { isKilled: true },
    refusal('killed-during-migration', { pid: PID }).message,
  ],
  ['the home node throws an error', { throwsAt: 'home-dumped' }, 'home-dumped'],
])('aborts on the target and resumes on the source when %s', async (_name, faults, reason) => {
  const { actions, outcome } = await runMigration(REMOTE_RECORD, faults);
  expect(actions.slice(-3)).toEqual(['Abort 3', 'Thaw 2', 'resume']);
  expect([actions.includes('commit'), outcome]).toEqual([false, reason]);
  expect((await runMigration(undefined, faults)).actions.slice(-2)).toEqual(['Abort 3', 'Thaw 1']);
});

test.each(['home-committed', 'home-done'])(
  'does not roll back after the commit when failpoint %s throws',
  async (throwsAt) => {
    const { actions, outcome } = await runMigration(undefined, { throwsAt });
    expect([actions.includes('Abort 3'), actions.includes('Thaw 1'), actions.at(-1), outcome]).toEqual([
      false,
      false,
      'join',
      'runs on 3',
    ]);
  },
);

// The number after the name of an RPC is the ID of the node that is called.
const ROLLBACK = ['Abort 3', 'Thaw 1'];
const UNTIL_VOTE = ['Describe 1', 'Prepare 3', 'Dump 1', 'AwaitPaused 3'];
const UNTIL_RECHECK = [...UNTIL_VOTE, 'CheckFiles 1', 'StillPaused 3'];

test.each<[string, Faults, string[]]>([
  ['nothing', {}, [...UNTIL_RECHECK, 'commit', 'Resume 3', 'deputies']],
  ['Describe', { refusedCall: 'Describe' }, ['Describe 1', 'Thaw 1']],
  ['Prepare', { refusedCall: 'Prepare' }, ['Describe 1', 'Prepare 3', 'Thaw 1']],
  ['Dump', { refusedCall: 'Dump' }, ['Describe 1', 'Prepare 3', 'Dump 1', ...ROLLBACK]],
  ['AwaitPaused', { refusedCall: 'AwaitPaused' }, [...UNTIL_VOTE, ...ROLLBACK]],
  ['StillPaused', { refusedCall: 'StillPaused' }, [...UNTIL_RECHECK, ...ROLLBACK]],
  ['the last check', { isKilled: true }, [...UNTIL_RECHECK, ...ROLLBACK]],
  ['the commit', { refusedCall: 'commit' }, [...UNTIL_RECHECK, 'commit', ...ROLLBACK]],
])('makes the calls of the protocol in order when %s fails', async (_step, faults, expected) => {
  const { actions } = await runMigration(undefined, { ...faults, slowAt: 'home-restored' });
  expect(actions.filter((call) => call !== 'ExpectDump 1' && call !== 'join')).toEqual(expected);
});
