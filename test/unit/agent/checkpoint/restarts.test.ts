// Tests that the preparation of a restart uses only the images of the checkpoint that was checked, and that a
// failure removes the temporary copy of the images.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Restarts } from '../../../../agent/checkpoint/restarts';
import { MANIFEST_FILE, MANIFEST_FORMAT, type Manifest } from '../../../../agent/checkpoint/store';
import { writeChecksums } from '../../../../agent/platform/criu/checksums';
import { checkPathOwners } from '../../../../agent/migration/common/path-owners';
import { refusal } from '../../../../proto/errors';

jest.mock('../../../../agent/migration/common/path-owners', () => ({ checkPathOwners: jest.fn() }));

const PID = 4_194_303; // a PID that is not in use
const manifest: Manifest = {
  ...{
    format: MANIFEST_FORMAT,
    pid: PID,
    version: 1,
    members: [PID],
    timeMs: 0,
    node: 'n1',
    uid: 0,
    user: null,
  },
  ...{ isRoot: true, hardLimits: [], scheduling: [] },
  ...{ comm: 'sleep', command: 'sleep 9', userName: '', criuVersion: '4.2', channels: [] },
  ...{ ledTerminal: false, clocks: { monotonicUs: 0, boottimeUs: 0 }, capabilities: 'a record' },
};
let tempDir: string;
beforeEach(() => (tempDir = mkdtempSync(join(tmpdir(), 'krg-restarts-'))));
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

/** Writes a checkpoint in place of any earlier checkpoint, and returns the directory. */
async function writeCheckpoint(stored: Manifest): Promise<string> {
  const directory = join(tempDir, 'v1');
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory);
  writeFileSync(join(directory, 'inventory.img'), 'an image');
  writeFileSync(join(directory, MANIFEST_FILE), JSON.stringify(stored));
  await writeChecksums(directory);
  return directory;
}

function createRestarts(createRecordCgroup: () => string): Restarts {
  const agent = {
    config: { node: { id: 1 } },
    criuHealth: { check: () => Promise.resolve({ version: '4.2' }) },
    peers: { self: { id: 1, name: 'n1' } },
    files: { findForRoot: () => Promise.resolve([]) },
    cgroups: { createRecordCgroup },
  };
  return new Restarts(agent as never, { clusterProcesses: () => Promise.resolve({}), nodes: () => ({}) });
}

test("removes the copy of the images if no cgroup can be created below the user's cgroup", async () => {
  const directory = await writeCheckpoint(manifest);
  const createRecordCgroup = jest.fn(() => {
    throw new Error('EAGAIN');
  });
  const prepared = createRestarts(createRecordCgroup).prepare({ manifest, directory }, '/user');
  await expect(prepared).rejects.toThrow('EAGAIN');
  expect(createRecordCgroup).toHaveBeenCalled();
  expect(readdirSync(tempDir).sort()).toEqual(['v1']);
});

// A user can prolong the check of the path owners, and remove the checkpoint meanwhile.
test.each([
  ['restores no images', undefined],
  ['reveals no path', refusal('path-vanished', { path: '/home/bob/secret' })],
])('%s of a checkpoint that has taken the place of the checked one', async (_title, outcome) => {
  const directory = await writeCheckpoint(manifest);
  jest.mocked(checkPathOwners).mockImplementationOnce(async () => {
    await writeCheckpoint({ ...manifest, timeMs: 1, uid: 1000, isRoot: false, user: { uid: 1000 } as never });
    return outcome;
  });
  const prepared = await createRestarts(() => '/cgroup').prepare({ manifest, directory }, '/user');
  expect(prepared).toEqual({ ok: false, error: refusal('checkpoint-removed', { directory }) });
  expect(readdirSync(tempDir).sort()).toEqual(['v1']);
});
