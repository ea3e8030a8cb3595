// Tests the per-user disk quota for the checkpoints of jobs (process trees that krg checkpoints
// periodically).
import { mkdirSync, mkdtempSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MANIFEST_FORMAT } from '../../agent/checkpoint/store';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import { DepartureImages } from '../../agent/migration/common/departure-images';
import { ensureQuota } from '../../agent/checkpoint/jobs/quota';

const USER = 51_000;
const CHECKPOINT_BYTES = 1 << 17;
let lib: string;
beforeEach(() => (lib = mkdtempSync(join(tmpdir(), 'krg-quota-'))));
afterEach(() => rmSync(lib, { recursive: true }));

/**
 * Writes a checkpoint of a job that `USER` started. The checkpoint is twice as large as the quota in the
 * test.
 *
 * @param user the credentials recorded in the manifest; null means root
 */
function writeCheckpoint(user: { readonly uid: number } | null): JobStore {
  const record: JobRecord = {
    ...{ id: 'boot.1.70000', pid: 70_000, comm: 'program', uid: USER, bootId: 'boot', startTicks: 1 },
    costMs: 1,
  };
  const directory = join(lib, 'jobs', record.id, '70000', 'v1');
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(lib, 'jobs', record.id, 'job.json'), JSON.stringify(record));
  writeFileSync(
    join(directory, 'checkpoint.json'),
    JSON.stringify({ format: MANIFEST_FORMAT, version: 1, user, isRoot: user === null }),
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
      remoteTrees: { suspendedBytesOf: (uid: number): number => (uid === USER + 2 ? CHECKPOINT_BYTES : 0) },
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
