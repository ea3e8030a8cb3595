// Tests which address a node announces when the addresses of its machine change.
import { chooseAddress } from '../../../../../agent/cluster/membership/address-choice';

const netmask = '255.255.255.0';
const state = { preferred: '10.0.0.2', address: '10.0.0.5', interface: 'eth0', netmask };

test.each([
  ['keeps an address that the machine still has', 'eth0 10.0.0.9, eth0 10.0.0.5', '10.0.0.5'],
  ['returns to the preferred address', 'eth0 10.0.0.5, eth1 10.0.0.2', '10.0.0.2'],
  ['follows the interface into another subnet', 'docker0 172.17.0.1, eth0 192.168.1.7', '192.168.1.7'],
  ['prefers the old subnet on the interface', 'eth0 192.168.1.7, eth0 10.0.0.9', '10.0.0.9'],
  ['follows the subnet to another interface', 'docker0 172.17.0.1, wlan0 10.0.0.9', '10.0.0.9'],
  ['ignores other networks while the cable is unplugged', 'lo 127.0.0.1, docker0 172.17.0.1', undefined],
  ['ignores a link-local fallback address', 'eth0 169.254.3.4', undefined],
  ['does not guess between two addresses', 'eth0 10.0.0.8, eth0 10.0.0.9', undefined],
])('%s', (_title, addresses, expected) => {
  const local = addresses.split(', ').map((text) => {
    const [name = '', address = ''] = text.split(' ');
    return { interface: name, address, netmask };
  });
  expect(chooseAddress(state, local)?.address).toBe(expected);
});

test.each(['n2.example.org', '127.0.0.2'])('never replaces %s', (preferred) => {
  const local = [{ interface: 'eth0', address: '10.0.0.9', netmask }];
  expect(chooseAddress({ ...state, preferred }, local)?.address).toBe(preferred);
});
