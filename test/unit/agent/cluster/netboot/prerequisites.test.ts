// Tests the checks that precede starting the netboot service: port conflicts in the output of `ss`, and the
// DHCP offers of other servers.
import { portConflictReason, dhcpProblemReason } from '../../../../../agent/cluster/netboot/prerequisites';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const networkInterface = {
  interface: 'eth0',
  address: '10.0.0.2',
  cidr: '10.0.0.2/24',
  mac: '02:00:00:00:00:01',
};
const dnsmasq = 'users:(("dnsmasq",pid=812,fd=4))';

test.each([
  ['on all addresses', 'udp', '0.0.0.0:67'],
  ['for both IPv4 and IPv6', 'udp', '*:67'],
  ['on this address', 'udp', '10.0.0.2:67'],
  ['on this interface', 'udp', '0.0.0.0%eth0:67'],
])('names the process that has bound the port %s', (_label, protocol, socket) => {
  const sockets = `${protocol} UNCONN 0      0    ${socket}    0.0.0.0:*    ${dnsmasq}\n`;
  expect(portConflictReason(sockets, networkInterface, [67])).toEqual(
    refusalLike('netboot-port-in-use', 67, 'dnsmasq (PID 812)'),
  );
  expect(portConflictReason(sockets, networkInterface, [69])).toBeUndefined();
});

test('ignores servers on other interfaces, such as those of libvirt', () => {
  const sockets = [
    `udp UNCONN 0 0 0.0.0.0%virbr0:67 0.0.0.0:* ${dnsmasq}`,
    `udp UNCONN 0 0 192.168.122.1:69 0.0.0.0:* ${dnsmasq}`,
    'tcp LISTEN 0 511 10.0.0.2:7700 0.0.0.0:* users:(("node",pid=7,fd=20))',
  ].join('\n');
  expect(portConflictReason(sockets, networkInterface, [67, 69, 4011])).toBeUndefined();
});

test('requires exactly one DHCP server that assigns addresses, and no other boot server', () => {
  const router = { server: '10.0.0.1', givesAddress: true, offersBootFile: false };
  const bootServer = { server: '10.0.0.9', givesAddress: false, offersBootFile: true };
  expect(dhcpProblemReason([router], networkInterface, false)).toBeUndefined();
  expect(dhcpProblemReason([router, bootServer], networkInterface, false)).toEqual(
    refusalLike('other-boot-server', '10.0.0.9', 'eth0'),
  );
  expect(dhcpProblemReason([], networkInterface, true)).toBeUndefined();
  expect(dhcpProblemReason([router], networkInterface, true)).toEqual(
    refusalLike('other-dhcp-server', '10.0.0.1', 'eth0'),
  );
  expect(dhcpProblemReason([], networkInterface, false)).toEqual(refusalLike('no-dhcp-server', 'eth0'));
});
