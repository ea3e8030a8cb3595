// Whom a node that was started asks for programs of before.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { awakeMs } from '../../../../agent/daemon/awake-clock';
import { HeldPids } from '../../../../agent/processes/held-pids';
import type { Machine } from '../../../../agent/units/machine';

/** What nodes have told of their guests; 4 has not been heard. */
const GUESTS = new Map([
  [2, 0],
  [3, 1],
]);

let disk: string;
beforeEach(() => void (disk = mkdtempSync(join(tmpdir(), 'krg-held-'))));
afterEach(() => rmSync(disk, { recursive: true }));

/** Who is asked, and does not answer, before the agent serves and when it has heard of the others. */
async function start(lib: string): Promise<{ first: number[]; later: number[] }> {
  const asked: number[] = [];
  const ask = (id: number): Promise<unknown> => {
    asked.push(id);
    return Promise.resolve({ ok: false });
  };
  const peers = { self: { id: 1 }, others: [{ id: 2 }, { id: 3 }, { id: 4 }], ask };
  const agent = { peers, config: { limits: { home_lost_s: 60 }, paths: { lib } } } as unknown as Machine;
  const held = await HeldPids.begin(agent);
  const first = asked.splice(0);
  await held.check(awakeMs(), (id) => GUESTS.get(id));
  return { first, later: asked };
}

test('the first agent of a disk asks only who tells of guests', async () => {
  expect(await start(disk)).toEqual({ first: [], later: [3] });
});

test('the next asks all, but not again who has told that no program of others runs there', async () => {
  await start(disk);
  expect(await start(disk)).toEqual({ first: [2, 3, 4], later: [3, 4] });
});

test('one that cannot note its start asks all', async () => {
  expect((await start(join(disk, 'missing'))).first).toEqual([2, 3, 4]);
});
