// Whom a node that was started asks for programs of before.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { awakeMs } from '../../../../../agent/platform/daemon/awake-clock';
import { ReservedPids } from '../../../../../agent/migration/recovery/reserved-pids';
import type { AgentContext } from '../../../../../agent/context';

/** What nodes have told of their guests; 4 has not been heard. */
const GUEST_COUNTS = new Map([
  [2, 0],
  [3, 1],
]);

let libDir: string;
beforeEach(() => void (libDir = mkdtempSync(join(tmpdir(), 'krg-held-'))));
afterEach(() => rmSync(libDir, { recursive: true }));

/** Who is asked, and does not answer, before the agent serves and when it has heard of the others. */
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

test('the first agent of a disk asks only who tells of guests', async () => {
  expect(await startAgent(libDir)).toEqual({ first: [], later: [3] });
});

test('the next asks all, but not again who has told that no program of others runs there', async () => {
  await startAgent(libDir);
  expect(await startAgent(libDir)).toEqual({ first: [2, 3, 4], later: [3, 4] });
});

test('one that cannot note its start asks all', async () => {
  expect((await startAgent(join(libDir, 'missing'))).first).toEqual([2, 3, 4]);
});
