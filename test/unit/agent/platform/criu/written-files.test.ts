// Tests that images from a user's CRIU cannot keep the agent busy while it lists the written files.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { writtenFiles } from '../../../../../agent/platform/criu/images';

const HANG_TIMEOUT_MS = 60_000; // the comparisons would take minutes

/** Builds an image that has the same entry `count` times. */
function repeatedImage(message: readonly number[], count: number): Buffer {
  const entry = Buffer.from([message.length, 0, 0, 0, ...message]);
  return Buffer.concat([Buffer.alloc(8), Buffer.alloc(entry.length * count, entry)]);
}

test('does not compare every file with every deleted file', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  try {
    writeFileSync(join(directory, 'remap-fpath.img'), repeatedImage([0x08, 1], 500_000));
    writeFileSync(join(directory, 'files.img'), repeatedImage([0x1a, 2, 0x08, 2], 500_000));
    // Jest's own timeout cannot interrupt synchronous code.
    const list = (): unknown => writtenFiles(directory);
    expect(runInNewContext('list()', { list }, { timeout: HANG_TIMEOUT_MS })).toEqual([]);
  } finally {
    rmSync(directory, { recursive: true });
  }
}, 120_000);
