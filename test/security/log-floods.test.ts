// Security tests for the agent's log, to which any member of the cluster can add lines.
import { spawnSync } from 'node:child_process';
import { closeSync, fstatSync, openSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';

const FLOOD = `const log = require('${join(__dirname, '../../dist/agent/platform/daemon/log')}').createLogger('n1');
for (let line = 0; line < 400; line++) log.info('x'.repeat(100_000));`;

/** Logs 40 MB to `fd`, and closes the descriptor. */
function flood(fd: number): { status: number | null; bytes: number } {
  const { status } = spawnSync(process.execPath, ['-e', FLOOD], { stdio: ['ignore', 'ignore', fd] });
  const { size: bytes } = fstatSync(fd);
  closeSync(fd);
  return { status, bytes };
}

test('a full disk does not end the process that logs', () => {
  expect(flood(openSync('/dev/full', 'a')).status).toBe(0);
});

test('a log in memory has a bounded size', () => {
  const path = `/dev/shm/krg-log-flood.${process.pid}`;
  const fd = openSync(path, 'ax');
  unlinkSync(path);
  const { bytes } = flood(fd);
  expect(bytes).toBeGreaterThan(0);
  expect(bytes).toBeLessThan(17 << 20);
});
