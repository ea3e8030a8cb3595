// Tests the port check of `krgadm netboot start` against process names that a local user has chosen. ss(8)
// prints these names without escaping them.
import { runInNewContext } from 'node:vm';
import { portConflictReason } from '../../agent/cluster/netboot/prerequisites';
import { refusalLike } from '../helpers/refusal-matchers';

const bootInterface = { interface: 'eth0', address: '10.0.0.2', cidr: '10.0.0.2/24', mac: '' };
const socketLine = (port: number, name: string, otherHolders = ''): string =>
  `udp UNCONN 0 0 0.0.0.0:${port} 0.0.0.0:* users:(("${name}",pid=7,fd=3)${otherHolders})\n`;

test('a process name with a line break does not stall the agent', () => {
  const sockets = socketLine(5555, '\na b', ',("%",pid=8,fd=4)'.repeat(50_000)) + socketLine(67, 'dhcpd');
  const check = (): unknown => portConflictReason(sockets, bootInterface, [67]);
  // Unlike the test's own timeout, this timeout interrupts a regular expression.
  expect(runInNewContext('check()', { check }, { timeout: 30_000 })).toEqual(
    refusalLike('netboot-port-in-use', 67, 'dhcpd (PID 7)'),
  );
});

test("a process name does not send control characters to root's terminal", () => {
  expect(portConflictReason(socketLine(4011, '\x1b[2J'), bootInterface, [4011])).toEqual(
    refusalLike('netboot-port-in-use', 4011, '?[2J (PID 7)'),
  );
});
