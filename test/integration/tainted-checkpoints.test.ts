// Tests which checkpoints of 2bfda3876 need a confirmation. test/release/tainted-checkpoints.test.ts restarts them.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Restarts } from '../../agent/checkpoint/restarts';
import { findCheckpoint, MANIFEST_FILE, type StoredCheckpoint } from '../../agent/checkpoint/store';
import { completeManifest } from '../../agent/checkpoint/tainted-checkpoints';
import { storeManifest } from '../../agent/migration/common/tree-manifest';
import type { RestartReply } from '../../proto';
import { manifestOf } from '../helpers/tree-manifest';

const FIXTURE = join(__dirname, '../fixtures/released/2bfda3876/manifests/remote.json');
const MANIFEST = JSON.parse(readFileSync(FIXTURE, 'utf8')) as { pid: number; uid: number };
const { pid, uid } = MANIFEST;
// The fields that 2bfda3876 replaces in the manifest of a tainted tree.
const TAINTED = { taintedBy: 'n2', channels: [], lost: [], criuVersion: '' };
const REFUSAL = {
  code: 'restart-tainted',
  message: expect.stringMatching(/ran on the untrusted node n2.*full access/) as string,
};

let base: string;
let restarts: Restarts;
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'krg-tainted-'));
  restarts = new Restarts({} as never, {} as never);
});
afterEach(() => rmSync(base, { recursive: true }));

async function store(version: number, changes: object = {}): Promise<StoredCheckpoint> {
  const directory = join(base, `${pid}/v${version}`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, MANIFEST_FILE), JSON.stringify({ ...MANIFEST, version, ...changes }));
  return ((await findCheckpoint(base, String(pid), version)) as { value: StoredCheckpoint }).value;
}

const plan = (version: number, isConfirmed: boolean): Promise<RestartReply> =>
  restarts.plan({ pid, version, directory: base, isConfirmed }, { uid, pid: process.pid });

test('a tainted checkpoint needs a confirmation for each restart, and never restarts automatically', async () => {
  const checkpoint = await store(1, TAINTED);
  expect(await restarts.prepare(checkpoint)).toMatchObject({ error: REFUSAL });
  expect(await plan(1, false)).toMatchObject({ refusal: REFUSAL });
  expect(await plan(1, true)).toEqual({ arguments: ['ask', String(pid), '1'] });
  expect(await plan(1, false)).toMatchObject({ refusal: REFUSAL });
});

test("the mark on a job taints only the checkpoints up to the mark's version", async () => {
  const marked = await store(1);
  await store(2);
  writeFileSync(join(base, 'taint.json'), '{"node":"n2","version":1}');
  expect(await restarts.prepare(marked)).toMatchObject({ error: REFUSAL });
  expect(await plan(1, true)).toEqual({ arguments: ['ask', String(pid), '1'] });
  expect(await plan(2, false)).toEqual({ arguments: ['ask', String(pid), '2'] });
});

test('takes the streams of a tainted checkpoint from its description', async () => {
  const checkpoint = await store(1, TAINTED);
  const channel = { id: 1, kind: 'pipe', direction: 'out', fd: 1 };
  const description = { channels: [{ ...channel, key: 'pipe:[7]' }], criuVersion: '4.2' };
  await storeManifest(checkpoint.directory, manifestOf(description));
  expect(completeManifest(checkpoint)).toMatchObject({
    channels: [{ ...channel, restoreKey: 'pipe:[7]' }],
    criuVersion: '4.2',
  });
});
