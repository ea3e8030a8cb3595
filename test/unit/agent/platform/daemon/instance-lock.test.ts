// Tests the lock that prevents a second agent from starting. Other users must not be able to take the lock
// and block the first agent.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { acquireInstanceLock } from '../../../../../agent/platform/daemon/instance-lock';

test('locks a run directory until the holder exits, with a lock file that other users cannot open', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
  const file = join(directory, 'krgd.lock');
  const lockHolder = spawn('flock', [file, '-c', 'echo; read -r line'], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  try {
    await once(lockHolder.stdout, 'data');
    expect(() => acquireInstanceLock(directory)).toThrow(`another krgd is already using ${directory}`);
    lockHolder.stdin.end();
    await once(lockHolder, 'exit');
    rmSync(file);
    acquireInstanceLock(directory);
    expect(() => acquireInstanceLock(directory)).toThrow('another krgd');
    expect(statSync(file).mode & 0o777).toBe(0o600);
  } finally {
    lockHolder.kill();
    rmSync(directory, { recursive: true });
  }
});
