// Tests the probe for the features that CRIU supports on the running kernel.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CriuFeatures, DIRTY_TRACKING } from '../../../../../agent/platform/criu/features';

test('retries a probe that timed out', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-features-'));
  const program = join(directory, 'criu');
  writeFileSync(program, '#!/bin/sh\n[ -e "$0.was" ] || { : > "$0.was"; exec sleep 60; }\n', { mode: 0o755 });
  const journalLines: string[] = [];
  const journal = { add: (_kind: string, message: string) => void journalLines.push(message) };
  const features = new CriuFeatures([program], journal, ['false'], { timeoutMs: 1000, retryMs: 10 });
  await features.probe();
  expect(features.has(DIRTY_TRACKING)).toBe(true);
  expect(journalLines).toEqual(["pre-copy is available only for root's processes"]);
  rmSync(directory, { recursive: true });
});
