// Tests the guards that act on a local user before the agent has admitted the user.
import { spawnSync } from 'node:child_process';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
}, 180_000);
afterAll(() => lab.stop());

// Tests that the agent closes a connection that it has rejected for exceeding a user's limit. Otherwise the
// connection would count against the user until the agent restarts.
describe("a user's connections", () => {
  // The unread byte keeps the agent from seeing the end of a rejected connection.
  const EXCEED_LIMIT = `
import socket
connections = [socket.socket(socket.AF_UNIX) for _ in range(70)]
for connection in connections:
    connection.connect("/run/krg/command.sock"); connection.send(b"x")
while connections[-1].recv(4096): pass # the rejection
for connection in connections[:-1]: connection.recv(4096)`;

  test('closes rejected connections whose clients have sent data', async () => {
    // The agent pins the directory of each connection's process.
    const countPins = async (pid: string): Promise<number> => {
      const links = await lab.output('n1', ['sh', '-c', 'ls -l /proc/$(pgrep -ox krgd)/fd']);
      return links.split('\n').filter((line) => new RegExp(`-> /proc/${pid}( |$)`).test(line)).length;
    };
    const python = [
      '/usr/bin/python3',
      '-c',
      `${EXCEED_LIMIT}\nimport os; print(os.getpid(), flush=True); input()`,
    ];
    const client = lab.spawn('n1', [...setprivFor(ATTACKER), ...python], { cwd: '/' });
    const [, pid = ''] = await client.waitForOutput(/^(\d+)\n/);
    expect(await countPins(pid)).toBeGreaterThan(0);
    client.stdin.end('\n');
    await client.result();
    await eventually(
      () => countPins(pid),
      (count) => count === 0,
    );
  });
});

// Tests that users cannot list the agent's directories. A listing into a page that never arrives holds the
// directory's kernel lock, and the agent's main thread would wait for that lock.
describe("the agent's directories", () => {
  test('lets a user reach the agent, but list none of its directories', async () => {
    const script = `krgrun --node n2 readlink /run/krg/node
for directory in /run/krg /run/krg/state /run/krg/jobs /run/krg/images; do [ ! -r $directory ] || echo $directory; done`;
    const user = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
    const { stdout, stderr } = await lab.exec('n1', [...user, 'bash', '-c', script], { cwd: '/' });
    expect(stdout + stderr).toBe('n2\n');
  });
});

// Tests that a user cannot queue a descriptor at the agent or at krg-init. The last close of a lingering
// socket would block the receiver for as long as the user chooses.
describe('passed descriptors', () => {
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
      const script = 'init=$(cat /run/krg/guest.pid); kill -STOP $init; "$@"; kill -CONT $init';
      const sender = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', SENDER];
      expect(await lab.output('n1', ['sh', '-c', script, 'sh', ...sender])).toBe('refused');
    },
  );

  (canRefuse ? test : test['skip'])("refuses a user's descriptor on the agent's socket", async () => {
    const sender = [
      ...setprivFor(ATTACKER),
      '/usr/bin/python3',
      '-c',
      SENDER.replace(/^name = .*/m, 'name = "/run/krg/command.sock"'),
    ];
    expect(await lab.output('n1', sender)).toBe('refused');
  });
});
