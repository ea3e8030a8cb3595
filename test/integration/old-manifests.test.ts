// Tests that checkpoints of every format are listed and removed, with the manifests that released builds wrote.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Restarts } from '../../agent/checkpoint/restarts';
import { findCheckpoint, MANIFEST_FILE, type StoredCheckpoint } from '../../agent/checkpoint/store';
import { checkpointLines } from '../../cli/format/checkpoint-table';
import type { Checkpoint__Output } from '../../proto';
import { decodeSets } from '../../proto/capability-cgroup';

const [ROOT, OWNER, OTHER] = [0, 4321, 1000];
const restarts = new Restarts({ remoteTrees: new Map() } as never, {} as never);

let base: string;
beforeEach(() => (base = mkdtempSync(join(tmpdir(), 'krg-old-manifests-'))));
afterEach(() => rmSync(base, { recursive: true, force: true }));

/** Stores a released manifest with `changes` as a checkpoint, and returns its PID. */
function store(commit: string, name: string, changes: object = {}): number {
  const fixture = join(__dirname, '../fixtures/released', commit, 'manifests', `${name}.json`);
  const manifest = JSON.parse(readFileSync(fixture, 'utf8')) as { pid: number };
  mkdirSync(join(base, `${manifest.pid}/v1`), { recursive: true });
  writeFileSync(join(base, `${manifest.pid}/v1`, MANIFEST_FILE), JSON.stringify({ ...manifest, ...changes }));
  return manifest.pid;
}

const list = async (uid: number): Promise<Checkpoint__Output[]> =>
  (await restarts.list({ directory: base }, { uid })).checkpoints as Checkpoint__Output[];
const remove = async (pid: number, uid: number): Promise<string | undefined> =>
  (await restarts.remove({ pid, version: 0, directory: base }, { uid })).refusal?.code;

describe.each(['2bfda3876', 'b908f759'])('a checkpoint of %s', (commit) => {
  test.each([
    ['root', ROOT],
    ['local', OWNER],
    ['remote', OWNER],
  ])('of a %s process is listed and removed only by its owner and root', async (name, uid) => {
    const pid = store(commit, name);
    const command = expect.stringMatching(/^perl -e /) as string;
    for (const viewer of [uid, ROOT])
      expect(await list(viewer)).toMatchObject([{ pid, version: 1, uid, command, incompatible: false }]);
    expect(await list(OTHER)).toEqual([]);
    expect(await remove(pid, OTHER)).toBe('no-own-checkpoint');
    expect(await remove(pid, uid)).toBeUndefined();
    expect(readdirSync(base)).toEqual([]);
  });
});

test('grants a checkpoint of format 2 no privileges, and no automatic restart', async () => {
  const claims = {
    isRoot: true,
    hardLimits: [-1],
    scheduling: [{ nice: -20 }],
    rootOpened: [{ path: '/x' }],
  };
  const found = await findCheckpoint(base, String(store('b908f759', 'remote', claims)), 0);
  const { value } = found as { value: StoredCheckpoint };
  expect(value.manifest).toMatchObject({ isRoot: false, hardLimits: [], scheduling: [], rootOpened: [] });
  expect(decodeSets(value.manifest.capabilities)?.ownerUid).toBe(OWNER);
  expect(await restarts.prepare(value)).toMatchObject({ error: { code: 'checkpoint-old-needs-caller' } });
});

test.each([
  ['checkpoint-format-unsupported', { format: 3 }],
  ['checkpoint-format-unsupported', { format: 99, command: ['perl'], timeMs: null, pid: 'renamed' }],
  ['checkpoint-old-root-opened', { entrusted: [{ path: '/var/log/secret' }] }],
])('lists and removes a checkpoint whose restart is refused with %s', async (code, changes) => {
  const pid = store('b908f759', 'local', changes);
  const reply = await restarts.plan({ pid, version: 0, directory: base }, { uid: OWNER, pid: process.pid });
  expect(reply.refusal?.code).toBe(code);
  expect(checkpointLines(await list(OWNER))[1]).toMatch(new RegExp(`^${pid} +1 .* \\[incompatible\\]`));
  expect(await list(OTHER)).toEqual([]);
  expect(await remove(pid, OWNER)).toBeUndefined();
  expect(readdirSync(base)).toEqual([]);
});

test('lets only root remove a checkpoint with a damaged manifest, and removes no directory without one', async () => {
  for (const version of ['v1', 'v2']) mkdirSync(join(base, '65700', version), { recursive: true });
  writeFileSync(join(base, '65700/v1', MANIFEST_FILE), '{"format": 4, "us');
  expect(await list(OWNER)).toEqual([]);
  expect(await list(ROOT)).toMatchObject([{ pid: 65_700, version: 1, incompatible: true }]);
  expect(await remove(65_700, ROOT)).toBeUndefined();
  expect(['v1', 'v2'].map((version) => existsSync(join(base, '65700', version)))).toEqual([false, true]);
});
