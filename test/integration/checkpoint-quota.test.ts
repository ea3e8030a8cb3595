// Tests the per-user disk quota for the checkpoints of jobs (process trees that krg checkpoints
// periodically), and which checkpoints the quota and the pruning must keep.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { MANIFEST_FORMAT } from '../../agent/checkpoint/store';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import { DepartureImages } from '../../agent/migration/common/departure-images';
import { ensureQuota } from '../../agent/checkpoint/jobs/quota';

const USER = 51_000;
const CHECKPOINT_BYTES = 1 << 17;
const RECORD: JobRecord = {
  ...{ id: 'boot.1.70000', pid: 70_000, comm: 'program', uid: USER, bootId: 'boot', startTicks: 1 },
  costMs: 1,
};
let lib: string;
beforeEach(() => (lib = mkdtempSync(join(tmpdir(), 'krg-quota-'))));
afterEach(() => rmSync(lib, { recursive: true }));

const directoryOf = (version: number): string => join(lib, 'jobs', RECORD.id, '70000', `v${version}`);

/**
 * Writes a checkpoint of a job that `USER` started. The checkpoint is twice as large as the quota in the
 * test.
 *
 * @param user the credentials recorded in the manifest; null means root
 */
function writeCheckpoint(user: { readonly uid: number } | null, version = 1): JobStore {
  const directory = directoryOf(version);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(lib, 'jobs', RECORD.id, 'job.json'), JSON.stringify(RECORD));
  writeFileSync(
    join(directory, 'checkpoint.json'),
    JSON.stringify({ format: MANIFEST_FORMAT, version, user, isRoot: user === null }),
  );
  writeFileSync(join(directory, 'pages-1.img'), Buffer.alloc(CHECKPOINT_BYTES, 1));
  return new JobStore(join(lib, 'jobs'));
}

test.each([{ uid: USER }, null])(
  "charges a checkpoint to the user who started the job, if the manifest's user is %p",
  async (user) => {
    const { blocks, bsize } = statfsSync(lib);
    const limits = { checkpoint_disk_percent: (100 * CHECKPOINT_BYTES) / 2 / (blocks * bsize) };
    const agent = {
      config: { paths: { lib }, limits },
      departureImages: new DepartureImages({ lib }),
      remoteTrees: {
        findByProcess: (_pid: number): unknown => undefined,
        suspendedBytesOf: (uid: number): number => (uid === USER + 2 ? CHECKPOINT_BYTES : 0),
      },
    } as Parameters<typeof ensureQuota>[0];
    const store = writeCheckpoint(user);
    expect(await ensureQuota(agent, store, { uid: USER }, 1)).toMatchObject({
      ok: false,
      error: { kind: 'no-room' },
    });
    expect(await ensureQuota(agent, store, { uid: USER + 2 }, 1)).toMatchObject({ ok: false }); // a suspended job
    expect(await ensureQuota(agent, store, { uid: USER + 1 }, 1)).toMatchObject({
      ok: true,
      // the size limit for the new checkpoint
      value: { capacity: { maxBytes: expect.any(Number) as number } },
    });
  },
);

// The agent stores a remote checkpoint, then names the checkpoint in the home record for a failover, and then
// lists the appended files for a restart after a reboot. A crash can separate these steps, even repeatedly.
describe.each([
  ['no crash', { failover: 4, listed: [1, 2, 3, 4] }, ['v4'], ['v3', 'v4']],
  ['a crash before the home record', { failover: 3, listed: [1, 2, 3] }, ['v3', 'v4'], ['v3', 'v4']],
  ['a crash before the list', { failover: 4, listed: [1, 2, 3] }, ['v3', 'v4'], ['v3', 'v4']],
  ['three crashes', { failover: 2, listed: [1] }, ['v1', 'v2', 'v4'], ['v1', 'v2', 'v3', 'v4']],
])('after %s', (_history, { failover, listed }, keptByQuota, keptByPruning) => {
  const store = (): JobStore => new JobStore(join(lib, 'jobs'));
  const versions = (): string[] => readdirSync(dirname(directoryOf(1))).sort();
  const remoteTrees = {
    suspendedBytesOf: () => 0,
    findByProcess: () => ({ record: { checkpoint: { directory: directoryOf(failover) } } }),
  } as never;

  beforeEach(async () => {
    for (const version of [1, 2, 3, 4])
      await writeCheckpoint({ uid: USER }, version).writeAppended(
        RECORD,
        version,
        listed.includes(version) ? [] : null,
      );
  });

  test('a full quota deletes only the checkpoints that no restart needs', async () => {
    const config = { paths: { lib }, limits: { checkpoint_disk_percent: 0 } } as never;
    const agent = { config, departureImages: new DepartureImages({ lib }), remoteTrees };
    expect(await ensureQuota(agent, store(), RECORD, 1)).toMatchObject({ ok: false });
    expect(versions()).toEqual(keptByQuota);
  });

  test('pruning keeps the checkpoints that a restart needs', async () => {
    await store().pruneCheckpoints(RECORD, remoteTrees);
    expect(versions()).toEqual(keptByPruning);
  });
});
