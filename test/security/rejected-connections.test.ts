// Tests that the agent closes a connection that it has rejected for exceeding a user's limit. Otherwise the
// connection would count against the user until the agent restarts.
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import { startLab } from '../helpers/lab';

// The unread byte keeps the agent from seeing the end of a rejected connection.
const EXCEED_LIMIT = `
import socket
connections = [socket.socket(socket.AF_UNIX) for _ in range(70)]
for connection in connections:
    connection.connect("/run/krg/command.sock"); connection.send(b"x")
while connections[-1].recv(4096): pass # the rejection
for connection in connections[:-1]: connection.recv(4096)`;

test('closes rejected connections whose clients have sent data', async () => {
  const lab = await startLab({ nodes: 1 });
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
