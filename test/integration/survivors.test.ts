// Tests that scripts/lib/survivors.sh finds the processes of a test run, and no others.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

test('ends a daemon that was started with an empty environment, and spares other processes', async () => {
  // Each daemon prints its PID once its environment is gone.
  const script = `
    . scripts/lib/survivors.sh
    daemon=(env -i /usr/bin/setsid -f /bin/sh -c 'echo $$; exec /bin/sleep 60 >/dev/null 2>&1')
    other=$("\${daemon[@]}")
    own=$(exec_marked "\${daemon[@]}")
    [ "$(survivors)" = "$own" ] && echo found
    end_survivors && echo ended
    kill "$other" && echo spared`;
  const { stdout } = await promisify(execFile)('bash', ['-c', script], { cwd: join(__dirname, '../..') });
  expect(stdout).toBe('found\nended\nspared\n');
});
