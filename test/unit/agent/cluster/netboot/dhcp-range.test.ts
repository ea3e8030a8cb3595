// Tests the choice of the addresses that `krgadm netboot start --dhcp` assigns.
import { chooseDhcpRange } from '../../../../../agent/cluster/netboot/dhcp-range';
import { refusalLike } from '../../../../helpers/refusal-matchers';

test.each([
  ['10.0.0.1/24', '', '10.0.0.128', '10.0.0.254'],
  ['192.168.7.254/24', '', '192.168.7.1', '192.168.7.127'],
  ['172.16.5.9/16', '', '172.16.5.128', '172.16.5.254'],
  ['10.0.0.17/28', '', '10.0.0.24', '10.0.0.30'],
  ['172.16.5.9/16', '172.16.6.0-172.16.9.255', '172.16.6.0', '172.16.9.255'],
])('on %s with the range "%s", assigns %s to %s', (cidr, wanted, first, last) => {
  expect(chooseDhcpRange(cidr, wanted)).toEqual({ ok: true, value: { first, last } });
});

test.each([
  ['10.0.0.1/24', '10.0.0.5', 'two IPv4 addresses'],
  ['10.0.0.1/24', '10.0.0.5-10.0.0.9,proxy', 'two IPv4 addresses'],
  ['10.0.0.1/24', '10.0.0.9-10.0.0.5', 'empty'],
  ['10.0.0.1/24', '10.0.0.9-10.0.0.255', 'subnet'],
  ['10.0.0.1/24', '10.0.1.9-10.0.1.20', 'subnet'],
  ['10.0.0.7/24', '10.0.0.5-10.0.0.9', "this node's address"],
  ['10.0.0.7/32', '', 'empty'],
])('on %s, rejects the range "%s"', (cidr, wanted, reason) => {
  expect(chooseDhcpRange(cidr, wanted)).toEqual({
    ok: false,
    error: refusalLike('invalid-dhcp-range', reason),
  });
});
