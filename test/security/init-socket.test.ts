// Tests that a user cannot queue a descriptor at krg-init, which serves all guests of a node. The last close of a
// lingering socket would block krg-init for as long as the user chooses.
import { spawnSync } from 'node:child_process';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab } from '../helpers/lab';

const PROBE = 'import socket; socket.socket(socket.AF_UNIX).setsockopt(1, 83, 0)'; // SO_PASSRIGHTS
const canRefuse = spawnSync('python3', ['-c', PROBE]).status === 0;
if (!canRefuse) console.warn('krg-skip-ok: before Linux 6.16, a socket cannot refuse descriptors');

// A stopped krg-init cannot reject the connection first.
const SENDER = `
import socket
name = next(line.split()[7] for line in open("/proc/net/unix") if "init-filters" in line and " 00010000 " in line)
connection = socket.socket(socket.AF_UNIX)
connection.connect(name.replace("@", "\\0"))
try: socket.send_fds(connection, [b"x"], [0])
except PermissionError: print("refused")`;

(canRefuse ? test : test['skip'])(
  "refuses a user's descriptor on the socket for seccomp filters",
  async () => {
    const lab = await startLab();
    const script = 'init=$(cat /run/krg/guest.pid); kill -STOP $init; "$@"; kill -CONT $init';
    const sender = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', SENDER];
    expect(await lab.output('n1', ['sh', '-c', script, 'sh', ...sender])).toBe('refused');
  },
);
