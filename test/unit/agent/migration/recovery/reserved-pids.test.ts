// Tests which peers a newly started agent queries for processes that migrated away before the start. The PIDs
// of such processes must not be reused.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { awakeMs } from '../../../../../agent/platform/daemon/awake-clock';
import { ReservedPids } from '../../../../../agent/migration/recovery/reserved-pids';
import type { AgentContext } from '../../../../../agent/context';
import { guestRange } from '../../../../../proto/pid';

/** The number of guests that each node has reported. Node 4 has not reported. */
const GUEST_COUNTS = new Map([
  [2, 0],
  [3, 1],
]);

let libDir: string;
beforeEach(() => void (libDir = mkdtempSync(join(tmpdir(), 'krg-held-'))));
afterEach(() => rmSync(libDir, { recursive: true }));

/**
 * Starts an agent whose peers never reply. Returns the nodes queried before the agent serves requests
 * (`first`), and after the guest counts have arrived (`later`).
 */
async function startAgent(lib: string): Promise<{ first: number[]; later: number[] }> {
  const queriedNodes: number[] = [];
  const call = (id: number): Promise<unknown> => {
    queriedNodes.push(id);
    return Promise.resolve({ ok: false });
  };
  const peers = { self: { id: 1 }, otherNodes: [{ id: 2 }, { id: 3 }, { id: 4 }], call };
  const agent = {
    peers,
    config: { limits: { home_timeout_s: 60 }, paths: { lib } },
  } as unknown as AgentContext;
  const reservedPids = await ReservedPids.start(agent);
  const first = queriedNodes.splice(0);
  await reservedPids.poll(awakeMs(), (id) => GUEST_COUNTS.get(id));
  return { first, later: queriedNodes };
}

test('queries only nodes that report guests on the first ever start', async () => {
  expect(await startAgent(libDir)).toEqual({ first: [], later: [3] });
});

test('queries all nodes on a later start, and does not retry a node that reports no guests', async () => {
  await startAgent(libDir);
  expect(await startAgent(libDir)).toEqual({ first: [2, 3, 4], later: [3, 4] });
});

test('queries all nodes if the start cannot be recorded', async () => {
  expect((await startAgent(join(libDir, 'missing'))).first).toEqual([2, 3, 4]);
});

test.each([
  ['leaves a guest cursor that is past the reserved PIDs', 500, 500],
  ['moves any other guest cursor past the reserved PIDs', 50, 101],
])('%s', async (_title, before, after) => {
  const { low } = guestRange(1);
  const cursorFile = join(libDir, 'cursor');
  writeFileSync(cursorFile, `${low + before}\n`);
  // Instead of entering the guest namespace, runs the agent's `sh -c SCRIPT` on an ordinary file.
  const redirect = 'sh -c "$(printf %s "$3" | sed "s|/proc/[a-z_/]*|$0|g")"';
  const call = (): Promise<unknown> =>
    Promise.resolve({ ok: true, value: { processes: [{ pid: low + 100 }] } });
  const agent = {
    peers: { self: { id: 1 }, otherNodes: [{ id: 2 }], call },
    config: { limits: { home_timeout_s: 60 }, paths: { lib: join(libDir, 'missing') } },
    guestNamespace: { commandPrefix: ['sh', '-c', redirect, cursorFile] },
    remoteTrees: { all: () => [] },
    journal: { add: () => undefined },
    pidCursor: { avoid: () => undefined },
  };
  await ReservedPids.start(agent as unknown as AgentContext);
  expect(Number(readFileSync(cursorFile, 'latin1'))).toBe(low + after);
});
