// Tests which changes of a deputy (the stand-in for a migrated process on its home node) the home node sends to
// the remote node, and when it repeats a request. A real process acts as the deputy.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { AttributeSync, FULL_CHECKS_PER_POLL } from '../../../../../agent/migration/trees/attribute-sync';
import { changesBetween, readAttributes } from '../../../../../agent/migration/trees/process-attributes';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';

const [REMOTE_NODE, NEXT_NODE] = [2, 3];
const NICE = 19;

let deputy: ChildProcess;
beforeEach(() => void (deputy = spawn('sleep', ['60'])));
afterEach(() => void deputy.kill());

// Creates a tree with one deputy. `sent` receives the node and the changes of each request.
function createTree(fields: object = {}, onRequest: () => void = () => undefined) {
  const pid = deputy.pid ?? 0;
  const sent: unknown[] = [];
  const record = {
    ...{ pid, pids: [pid], node: REMOTE_NODE, generation: 1, owner: { kind: 'root' } },
    startTicks: { [pid]: readStat(pid)?.startTicks },
    attributes: { [pid]: readAttributes(pid) },
    ...fields,
  } as unknown as HomeRecord;
  const tree = { record, hasDeputy: () => true, recordedOuterPid: () => pid };
  const lock = { migrating: false };
  const update = (_tree: unknown, next: HomeRecord): void => void (tree.record = next);
  const agent = {
    remoteTrees: {
      all: () => [tree],
      update,
      locate: () => lock,
    },
    peers: {
      self: { id: 1 },
      call: (node: number, _name: string, request: { changes: object }) => {
        sent.push([node, request.changes]);
        onRequest();
        return Promise.resolve({ ok: true, value: { refusal: null } });
      },
    },
  };
  const sync = new AttributeSync(agent as never, { containsProcess: () => false });
  const finishMigration = (): void => {
    tree.record = { ...tree.record, node: NEXT_NODE, generation: 2 };
    lock.migrating = false;
  };
  return { pid, sent, sync, lock, finishMigration };
}

test('sends only the changed attribute, exactly once', async () => {
  const { pid, sent, sync } = createTree();
  setPriority(pid, NICE);
  await sync.poll();
  await sync.poll();
  expect(sent).toEqual([[REMOTE_NODE, { nice: NICE }]]);
});

test.each(['before', 'after'])(
  'sends changes to the target, and limits only there, if the source replies %s the commit of a migration',
  async (order) => {
    const { pid, sent, sync, lock, finishMigration } = createTree({}, () => {
      if (order === 'after') finishMigration();
    });
    setPriority(pid, NICE);
    execFileSync('prlimit', ['--pid', String(pid), '--nofile=33:']);
    lock.migrating = true;
    await sync.poll();
    finishMigration();
    await sync.poll();
    await sync.poll();
    expect(sent).toEqual([
      [REMOTE_NODE, { nice: NICE, limits: [] }],
      [NEXT_NODE, { nice: NICE, limits: [{ resource: 7, soft: 33 }] }],
    ]);
  },
);

test('sends a return to the earlier values after a request with an unknown effect', () => {
  const earlier = { nice: 1, policy: 0, priority: 0, oomScoreAdj: 0, limits: [[5, 9] as const] };
  expect(changesBetween(earlier, earlier, { nice: 7, limits: [{ resource: 0, soft: 6 }] })).toEqual({
    nice: 1,
    limits: [{ resource: 0, soft: 5 }],
  });
});

test("ignores a deputy that no longer has the credentials of the tree's user", async () => {
  const credentials = { uid: (process.getuid?.() ?? 0) + 1 };
  const { pid, sent, sync } = createTree({ owner: { kind: 'user', credentials } });
  setPriority(pid, NICE);
  await sync.poll();
  expect(sent).toEqual([]);
});

test('checks the expensive attributes of many deputies in turns', async () => {
  const others = Array.from({ length: FULL_CHECKS_PER_POLL }, (_, index) => -index);
  const { pid, sent, sync } = createTree({ pids: [...others, deputy.pid] });
  writeFileSync(`/proc/${pid}/oom_score_adj`, '654');
  await sync.poll();
  expect(sent).toEqual([]);
  await sync.poll();
  expect(sent).toEqual([[REMOTE_NODE, { oomScoreAdj: 654 }]]);
});
