// The order in which a home moves a unit, and what it undoes when something fails.
import { tmpdir } from 'node:os';
import type { DumpReply__Output, Outcome__Output, UnitDescription__Output } from '../../../../../proto';
import { refusal } from '../../../../../proto/errors';
import { RunningUnit } from '../../../../../agent/migration/home/move-source';
import { UnitMove } from '../../../../../agent/migration/home/unit-move';
import type { Machine } from '../../../../../agent/units/machine';
import type { HomeRecord } from '../../../../../agent/daemon/record-store';
import { planMove } from '../../../../../scheduler/handoff/home-record';
import { nextAct, type MoveAct } from '../../../../sim/handoff/model/coordination';

const PID = 65_602;
const DONE: Outcome__Output = { refusal: null, steps: [] };
const MEMBERS = [{ pid: PID, ppid: 1, comm: 'awk', args: [], capabilities: '', uid: 0, userName: '' }];
const DUMPED: DumpReply__Output = {
  refusal: null,
  members: MEMBERS,
  channels: [],
  ppid: 1,
  steps: [],
  mode: 'copy',
  limits: null,
  modeReason: 'it is small',
};
const REPLIES: Readonly<Record<string, object>> = {
  Describe: {
    refusal: null,
    description: { members: MEMBERS, sockets: [] } as unknown as UnitDescription__Output,
  },
  Prepare: { refusal: null, data: null },
  Dump: DUMPED,
};
const AWAY: HomeRecord = {
  pid: PID,
  comm: 'awk',
  incarnation: 3,
  move: 1,
  node: 2,
  nmigs: 3,
  ppid: 1,
  members: [PID],
  untold: [],
  visited: [1, 2],
  channels: [],
};

const SLOW_MS = 5; // from which on the target's word is too old
let nowMs = 0; // time stands still, unless a test lets it pass
beforeEach(() => jest.spyOn(performance, 'now').mockImplementation(() => nowMs));
afterEach(() => jest.restoreAllMocks());

interface Wrong {
  /** The call that is refused. */
  readonly refused?: string;
  readonly isKilled?: boolean;
  /** At which failpoint time passes, or an exception is thrown. */
  readonly slow?: string;
  readonly throws?: string;
}

/** The calls behind the acts of the model that the simulator puts storms on. */
const CALLS: Readonly<Record<MoveAct, readonly string[]>> = {
  describe: ['Describe 1'],
  prepare: ['Prepare 3'],
  dump: ['Dump 1'],
  hold: ['AwaitHeld 3'],
  'hold-again': ['StillHeld 3'],
  'look-home': [],
  commit: ['commit'],
  finish: ['Go 3', 'deputies'],
  forget: ['Thaw 1'],
  undo: ['Abort 3', 'Thaw 1'],
};

/** What a home does in a move to node 3, in order, and what came of it. */
async function movesOf(
  old: HomeRecord | undefined,
  wrong: Wrong = {},
): Promise<{ did: string[]; end: string }> {
  const did: string[] = [];
  const record = old === undefined || wrong.isKilled !== true ? old : { ...old, members: [] };
  const away = record && { record, suspend: () => did.push('suspend'), resume: () => did.push('resume') };
  const agent = {
    config: { paths: { run: tmpdir(), state: tmpdir() } },
    peers: {
      self: { id: 1, name: 'n1' },
      name: (id: number) => `n${id}`,
      isBelieved: () => true,
      ask: (id: number, call: string) => {
        did.push(`${call} ${id}`);
        const refusal = { kind: 'failed', sentence: `no ${call}`, runnable: 0 };
        return Promise.resolve({
          ok: true,
          value: wrong.refused === call ? { ...DONE, refusal } : (REPLIES[call] ?? DONE),
        });
      },
    },
    failpoints: {
      pass: (name: string) => {
        if (wrong.slow === name) nowMs += SLOW_MS;
        return wrong.throws === name ? Promise.reject(new Error(name)) : Promise.resolve();
      },
    },
    awayUnits: {
      get: () => away,
      commitMove: () => {
        did.push('commit');
        if (wrong.refused === 'commit') throw new Error('no commit');
      },
      join: () => Promise.resolve(did.push('join')),
    },
    fileServers: {
      describe: () => Promise.resolve({}),
      find: () => Promise.resolve(undefined),
      mark: async () => (did.push('mark'), []),
    },
    homeLocks: { settle: () => undefined },
    homeSockets: { settle: () => Promise.resolve() },
    table: { byPid: () => undefined },
    log: { error: () => undefined, warn: () => undefined },
    journal: { add: () => undefined },
  } as unknown as Machine;
  const originals = {
    killedMember: () => (wrong.isKilled === true ? PID : undefined),
    becomeDeputies: () => Promise.resolve(did.push('deputies') > 0),
  };
  const plan = planMove(1, old, { pid: PID, target: 3, move: 40 });
  const target = { id: 3, name: 'n3', address: '', port: 0 };
  const move = new UnitMove(agent, originals, plan, new RunningUnit(agent, plan), target, old, {
    limitRunnable: 0,
    mode: '',
    nodeFiles: false,
    nodeNetwork: false,
  });
  const end = await move.run().then(
    ({ node }) => `runs on ${node}`,
    (error: unknown) => (error as Error).message,
  );
  return { did, end };
}

const FIRST = ['Describe 1', 'ExpectDump 1', 'Prepare 3', 'Dump 1', 'AwaitHeld 3', 'commit', 'Go 3'];

test('from its home a unit leaves deputies, from elsewhere nothing', async () => {
  expect(await movesOf(undefined)).toEqual({ did: [...FIRST, 'deputies', 'join'], end: 'runs on 3' });
  expect(await movesOf(AWAY)).toEqual({
    did: [
      'Describe 2',
      'ExpectDump 2',
      'Prepare 3',
      'suspend',
      'Dump 2',
      'AwaitHeld 3',
      'commit',
      'Go 3',
      'Discard 2',
      'join',
    ],
    end: 'runs on 3',
  });
});

test('the changes that a job makes there count from when it runs nowhere', async () => {
  const saved = { directory: '', version: 1, survives: true, streams: [], served: [] };
  const { did } = await movesOf({ ...AWAY, saved });
  expect(did.slice(4, 8)).toEqual(['Dump 2', 'AwaitHeld 3', 'mark', 'commit']);
});

test('a target that said long ago that it holds the unit is asked again before the commit', async () => {
  const { did } = await movesOf(undefined, { slow: 'home-restored' });
  expect(did.slice(4, 7)).toEqual(['AwaitHeld 3', 'StillHeld 3', 'commit']);
});

test.each<[string, Wrong, string]>([
  ['the dump fails', { refused: 'Dump' }, 'no Dump'],
  ['it cannot be restored', { refused: 'AwaitHeld' }, 'no AwaitHeld'],
  ['the target has lost it', { refused: 'StillHeld', slow: 'home-restored' }, 'no StillHeld'],
  ['it is killed at home', { isKilled: true }, refusal('killed-during-migration', { pid: PID }).sentence],
  ['the home fails', { throws: 'home-dumped' }, 'home-dumped'],
])('when %s the target gives it up and it goes on where it was', async (_name, wrong, why) => {
  const { did, end } = await movesOf(AWAY, wrong);
  expect(did.slice(-3)).toEqual(['Abort 3', 'Thaw 2', 'resume']);
  expect([did.includes('commit'), end]).toEqual([false, why]);
  expect((await movesOf(undefined, wrong)).did.slice(-2)).toEqual(['Abort 3', 'Thaw 1']);
});

test.each(['home-committed', 'home-done'])('nothing undoes a commit: failing at %s', async (throws) => {
  const { did, end } = await movesOf(undefined, { throws });
  expect([did.includes('Abort 3'), did.includes('Thaw 1'), did.at(-1), end]).toEqual([
    false,
    false,
    'join',
    'runs on 3',
  ]);
});

test.each<[MoveAct | 'nothing', Wrong]>([
  ['nothing', {}],
  ['describe', { refused: 'Describe' }],
  ['prepare', { refused: 'Prepare' }],
  ['dump', { refused: 'Dump' }],
  ['hold', { refused: 'AwaitHeld' }],
  ['hold-again', { refused: 'StillHeld' }],
  ['look-home', { isKilled: true }],
  ['commit', { refused: 'commit' }],
])('the home does what its model does when %s fails', async (fails, wrong) => {
  const expected: string[] = [];
  let act: MoveAct | undefined = 'describe';
  while (act !== undefined) {
    expected.push(...CALLS[act]);
    act = nextAct(act, { ok: act !== fails, ageMs: SLOW_MS }, SLOW_MS);
  }
  const { did } = await movesOf(undefined, { ...wrong, slow: 'home-restored' });
  expect(did.filter((call) => call !== 'ExpectDump 1' && call !== 'join')).toEqual(expected);
});
