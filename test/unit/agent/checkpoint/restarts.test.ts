// Tests that a failure during the preparation of a restart removes the temporary copy of the images.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Restarts } from '../../../../agent/checkpoint/restarts';
import { MANIFEST_FORMAT, type Manifest } from '../../../../agent/checkpoint/store';
import { writeChecksums } from '../../../../agent/platform/criu/checksums';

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

test("removes the copy of the images if no cgroup can be created below the user's cgroup", async () => {
  const directory = join(tempDir, 'v1');
  mkdirSync(directory);
  writeFileSync(join(directory, 'inventory.img'), 'what CRIU says of it');
  await writeChecksums(directory);
  const createRecordCgroup = jest.fn(() => {
    throw new Error('EAGAIN');
  });
  const agent = {
    config: { node: { id: 1 } },
    criuHealth: { check: () => Promise.resolve({ version: '4.2' }) },
    peers: { self: { id: 1, name: 'n1' } },
    files: { findForRoot: () => Promise.resolve([]) },
    cgroups: { createRecordCgroup },
  };
  const processes = { clusterProcesses: () => Promise.resolve({}), nodes: () => ({}) };
  const restarts = new Restarts(agent as never, processes);
  await expect(restarts.prepare({ manifest, directory }, '/user')).rejects.toThrow('EAGAIN');
  expect(createRecordCgroup).toHaveBeenCalled();
  expect(readdirSync(tempDir).sort()).toEqual(['v1']);
});
