// Tests how much disk space a user may fill with checkpoints, and the message that names the applicable
// limit.
import { computeDiskCapacity } from '../../../../agent/checkpoint/disk-capacity';

const GIB = 2 ** 30;
const disk = { totalBytes: 100 * GIB, freeBytes: 50 * GIB };

test.each([
  ['root', disk, undefined, 50, 'the disk has 50 GiB left'],
  [
    'a user below the quota',
    disk,
    { usedBytes: 4 * GIB, percent: 10 },
    6,
    "the user's checkpoints use 4.0 GiB of the 10 GiB quota (limits.checkpoint_disk_percent); checkpoint --remove frees space",
  ],
  [
    'a user whose quota was reduced',
    disk,
    { usedBytes: 4 * GIB, percent: 1 },
    0,
    "the user's checkpoints use 4.0 GiB of the 1.0 GiB quota (limits.checkpoint_disk_percent); checkpoint --remove frees space",
  ],
  [
    'a user without checkpoints',
    disk,
    { usedBytes: 0, percent: 1 },
    1,
    "the user's checkpoints use 0 B of the 1.0 GiB quota (limits.checkpoint_disk_percent)",
  ],
  ['a full disk', { ...disk, freeBytes: GIB }, { usedBytes: 0, percent: 10 }, 1, 'the disk has 1.0 GiB left'],
])('computes the capacity for %s', (_label, diskUsage, quota, expectedGib, limitReason) => {
  expect(computeDiskCapacity(diskUsage, quota)).toEqual({ maxBytes: expectedGib * GIB, limitReason });
});
