// Tests the memory that a source node retains for post-copy while the process already runs on the target:
// which component owns the memory at each stage, and when the memory is released.
import { EventEmitter } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cgroups } from '../../../../../agent/platform/linux/cgroups';
import { FrozenTrees, type FrozenTree } from '../../../../../agent/migration/source/frozen-trees';
import {
  PostcopyServer,
  type RetainedMemoryRecord,
} from '../../../../../agent/migration/source/postcopy-server';
import type { PagesLink } from '../../../../../agent/platform/native/pages-link';
import type { AgentContext } from '../../../../../agent/context';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { homeNode, localRange } from '../../../../../proto';

const TARGET = 2;
const PID = localRange(1).low;
const DATA = { id: `none-${process.pid}`, target: TARGET, targetGeneration: 900, token: '' };
const scratch = mkdtempSync(join(tmpdir(), 'krg-test-'));
let cleared: string[];
const locate = jest.fn<unknown, []>();
let frozen: FrozenTrees;
let postcopyServer: PostcopyServer;

beforeEach(() => {
  cleared = [];
  locate.mockReturnValue({ node: TARGET, generation: 900, migrating: false });
  const cgroups = {
    path: (name: string) => join(scratch, name),
    make: () => undefined,
    pidsBelow: () => [],
    killAndRemove: (name: string) => void cleared.push(name),
  } as unknown as Cgroups;
  frozen = new FrozenTrees({ run: scratch, state: scratch }, cgroups);
  postcopyServer = new PostcopyServer(
    {
      config: { paths: { state: scratch } },
      nativeDirectory: scratch,
      nativeSockets: { address: () => '', find: () => Promise.resolve(undefined) },
      peers: {
        self: { id: homeNode(PID) },
        nodes: [{ id: TARGET, address: '127.0.0.1', port: 7700 }],
        name: String,
      },
      remoteTrees: { locate },
      guests: { get: () => undefined, forget: () => undefined, dismissShim: () => undefined },
      bandwidth: { record: () => undefined },
      dialingHelpers: { add: () => undefined },
      files: { clearRobustLists: () => Promise.resolve() },
      cgroups,
      journal: { add: () => undefined },
      table: { setMemoryHolders: () => undefined },
      log: { error: () => undefined },
    } as unknown as AgentContext,
    frozen,
  );
});

afterAll(() => rmSync(scratch, { recursive: true }));

test('releases the memory after three failed attempts to start krg-pages', async () => {
  const attemptsFile = join(scratch, 'tries');
  writeFileSync(
    join(scratch, 'krg-pages'),
    `#!/bin/sh\necho one >>${attemptsFile}\necho there is one already >&2\nexit 1\n`,
    { mode: 0o755 },
  );
  const memoryHolder = {
    uid: 0,
    pid: PID,
    outerPid: process.pid,
    startTicks: readStat(process.pid)?.startTicks ?? 0,
  };
  const record: RetainedMemoryRecord = {
    pid: PID,
    comm: 'lazy',
    generation: 0,
    cgroup: 'none',
    isOriginal: true,
    arrivalMigrationId: 0,
    data: DATA,
    memoryHolders: [memoryHolder],
  };
  writeFileSync(join(scratch, 'following', `${PID}.json`), JSON.stringify(record));
  await postcopyServer.adopt();
  for (let attempt = 1; attempt <= 3; attempt++) {
    await postcopyServer.check();
    expect([postcopyServer.get(PID), cleared, readFileSync(attemptsFile, 'utf8')]).toEqual([
      record,
      [],
      'one\n'.repeat(attempt),
    ]);
  }
  await postcopyServer.check();
  expect([postcopyServer.get(PID), cleared, existsSync(join(scratch, 'following', `${PID}.json`))]).toEqual([
    undefined,
    ['none'],
    false,
  ]);
});

function freezeGuest(generation = 3, targetGeneration = generation + 1): FrozenTree {
  return frozen.register({
    pid: PID,
    comm: 'lazy',
    generation,
    migrationId: 1,
    target: TARGET,
    isOriginal: generation === 0,
    processes: [],
    channels: [],
    data: { ...DATA, id: `${DATA.id}.${targetGeneration}`, targetGeneration },
    isPostcopy: true,
    origins: {},
  });
}

test('serves the memory of a frozen tree even before the source has learned of the commit', () => {
  freezeGuest();
  expect([postcopyServer.isNeeded(PID, 4), postcopyServer.isNeeded(PID, 1)]).toEqual([true, false]);
  expect([postcopyServer.isServing, postcopyServer.targetOf(PID)]).toEqual([true, TARGET]);
});

test('closes the data connection only when the post-copy transfer is complete', async () => {
  const end = jest.fn();
  const pages = Object.assign(new EventEmitter(), { completion: undefined as object | undefined, end });
  const tree = freezeGuest();
  tree.pages = pages as unknown as PagesLink;
  await postcopyServer.takeOver(tree, []);
  expect([frozen.get(PID), postcopyServer.isNeeded(PID, 4), end.mock.calls.length]).toEqual([
    undefined,
    true,
    0,
  ]);
  pages.completion = { bytes: 1, ms: 1 };
  pages.emit('changed');
  await postcopyServer.waitUntilReleased(PID, Infinity);
  expect([postcopyServer.isServing, end.mock.calls.length, cleared]).toEqual([false, 1, [`guests/${PID}.3`]]);
});

test('keeps the memory of a later migration when a delayed reply declares the earlier memory obsolete', async () => {
  const retain = (generation: number): Promise<void> => {
    const tree = freezeGuest(generation);
    tree.pages = Object.assign(new EventEmitter(), { end: () => undefined }) as unknown as PagesLink;
    return postcopyServer.takeOver(tree, []);
  };
  await retain(3);
  locate.mockImplementation(() => retain(5).then(() => ({ node: TARGET, generation: 6, migrating: false })));

  await postcopyServer.check();

  expect([postcopyServer.isNeeded(PID, 6), cleared]).toEqual([true, [`guests/${PID}.3`]]);
});

test("does not take an ended tree's retained memory for that of the next tree with the same PID", async () => {
  for (const targetGeneration of [900, 70]) {
    const tree = freezeGuest(0, targetGeneration);
    tree.pages = Object.assign(new EventEmitter(), { end: () => undefined }) as unknown as PagesLink;
    await postcopyServer.takeOver(tree, []);
  }
  expect([postcopyServer.isNeeded(PID, 900), postcopyServer.isNeeded(PID, 70)]).toEqual([false, true]);
});
