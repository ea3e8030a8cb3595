// On some systems the group syslog can write /var/log. Root's krgadm must not follow a link that is planted there.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

const MODULE = join(__dirname, '../../dist/cli/standalone/krgadm/durable-terminal');
const HANG_UP = `require(process.argv[1]).withDurableTerminal({}, async () => process.emit('SIGHUP'))`;

test.each([
  ['writes its log', 'ln', expect.stringContaining('terminal disconnected') as string],
  ['does not follow a symbolic link at its log', 'ln -s', ''],
])('after a hangup, krgadm %s', (_, link, expected) => {
  const script = `mount -t tmpfs none /var/log; cd /var/log; : >target; ${link} target krgadm.log; "$@"; cat target`;
  const { status, stdout } = spawnSync(
    'unshare',
    ['--mount', 'sh', '-ec', script, 'sh', process.execPath, '-e', HANG_UP, MODULE],
    { encoding: 'utf8' },
  );
  expect({ status, stdout }).toEqual({ status: 0, stdout: expected });
});
