// Security test for the sockets that connect a task to the agent. Discarding a passed socket that lingers on
// close would block the agent for as long as the task likes. Needs no lab.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { runAsRequestOf } from '../../agent/migration/tasks/task-credentials';
import { encodeControl } from '../../agent/platform/wire/control';
import { ATTACKER } from '../helpers/attacker';

const PROBE = 'import socket; socket.socket(socket.AF_UNIX).setsockopt(1, 83, 0)'; // SO_PASSRIGHTS
const canRefuse = spawnSync('python3', ['-c', PROBE]).status === 0;
if (!canRefuse) console.warn('krg-skip-ok: before Linux 6.16, a socket cannot refuse descriptors');

const PROGRAM = `import array, os, socket
rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array('i', [0]))]
for fd in 1, 2, 3:
    try: socket.socket(fileno=os.dup(fd)).sendmsg([b'passed'], rights)
    except PermissionError: os.write(fd, b'refused')`;

(canRefuse ? test : test['skip'])('accepts no descriptor from a task', () => {
  const request = encodeControl(
    'RunAs',
    runAsRequestOf({ uid: ATTACKER, gid: ATTACKER, credentials: Buffer.alloc(0) }),
  );
  const { output } = spawnSync(
    join(__dirname, '../../native/build/krg-run-as'),
    [request.toString('hex'), '/usr/bin/python3', '-c', PROGRAM],
    { stdio: ['ignore', 'pipe', 'pipe', 'pipe'], encoding: 'utf8' },
  );
  expect(output.slice(1)).toEqual(['refused', 'refused', 'refused']);
});
