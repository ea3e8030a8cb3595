// Who is in the way of serving machines that boot: by the list of this machine's sockets, and by what others answer.
import { portConflictReason, dhcpProblemReason } from '../../../../../agent/cluster/netboot/prerequisites';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const networkInterface = { interface: 'eth0', address: '10.0.0.2', mac: '02:00:00:00:00:01' };
const dnsmasq = 'users:(("dnsmasq",pid=812,fd=4))';

test.each([
  ['everywhere', 'udp', '0.0.0.0:67'],
  ['in both families', 'udp', '*:67'],
  ['at this address', 'udp', '10.0.0.2:67'],
  ['at this interface', 'udp', '0.0.0.0%eth0:67'],
])('whoever has the port %s is named', (_label, protocol, socket) => {
  const sockets = `${protocol} UNCONN 0      0    ${socket}    0.0.0.0:*    ${dnsmasq}\n`;
  expect(portConflictReason(sockets, networkInterface, [67])).toEqual(
    refusalLike('netboot-port-in-use', 67, 'dnsmasq (PID 812)'),
  );
  expect(portConflictReason(sockets, networkInterface, [69])).toBeUndefined();
});

test("who serves other interfaces, as libvirt does, is in nobody's way", () => {
  const sockets = [
    `udp UNCONN 0 0 0.0.0.0%virbr0:67 0.0.0.0:* ${dnsmasq}`,
    `udp UNCONN 0 0 192.168.122.1:69 0.0.0.0:* ${dnsmasq}`,
    'tcp LISTEN 0 511 10.0.0.2:7700 0.0.0.0:* users:(("node",pid=7,fd=20))',
  ].join('\n');
  expect(portConflictReason(sockets, networkInterface, [67, 69, 4011])).toBeUndefined();
});

test('one has to give addresses, and nobody else may say what to boot', () => {
  const router = { server: '10.0.0.1', givesAddress: true, offersBootFile: false };
  const bootServer = { server: '10.0.0.9', givesAddress: false, offersBootFile: true };
  expect(dhcpProblemReason([router], networkInterface)).toBeUndefined();
  expect(dhcpProblemReason([router, bootServer], networkInterface)).toEqual(
    refusalLike('other-boot-server', '10.0.0.9', 'eth0'),
  );
  expect(dhcpProblemReason([], networkInterface)).toEqual(refusalLike('no-dhcp-server', 'eth0'));
});
