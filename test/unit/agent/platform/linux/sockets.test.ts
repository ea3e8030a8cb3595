// Tests the parsing of the kernel's socket information into readable descriptions.
import {
  formatAddress,
  parseInternetSocket,
  isDisplayServer,
  parseUnixSockets,
} from '../../../../../agent/platform/linux/sockets';

test('converts the addresses in /proc/net to conventional byte order and notation', () => {
  expect(formatAddress('01004D0A:1F90')).toBe('10.77.0.1:8080');
  expect(formatAddress('00000000000000000000000001000000:0050')).toBe(
    '[0000:0000:0000:0000:0000:0000:0000:0001]:80',
  );
});

test('describes a socket by protocol, state and addresses', () => {
  const fields = { tcpState: 2, local: '10.77.0.1:80', remote: '[::1]:5000' };
  expect(parseInternetSocket(fields)).toEqual({
    local: '10.77.0.1:80',
    remote: '[::1]:5000',
    state: '',
    description: 'a TCP connection from 10.77.0.1:80 to [::1]:5000',
  });
  expect(parseInternetSocket({ tcpState: 11, local: 'a:1', remote: 'b:2' }).state).toBe('closed');
  expect(parseInternetSocket({ tcpState: 10, local: '0.0.0.0:80', remote: '' }).description).toBe(
    'a TCP socket listening on 0.0.0.0:80',
  );
  expect(parseInternetSocket({ tcpState: 0, local: '10.77.0.1:80', remote: '' }).description).toBe(
    'a UDP socket on 10.77.0.1:80',
  );
});

test('decodes the names and states of Unix sockets', () => {
  const idle = { isListening: false, isConnected: false, pendingConnections: 0, name: Buffer.alloc(0) };
  const records = [
    { ...idle, inode: 7, peer: 8, type: 1 },
    { ...idle, inode: 8, peer: 7, type: 1, name: Buffer.from('/run/é\n\0') },
    { ...idle, inode: 9, peer: 0, type: 2, name: Buffer.from('\0/tmp/x') },
    { ...idle, inode: 5, peer: 0, type: 5, isListening: true, pendingConnections: 3 },
  ];
  expect([...parseUnixSockets(records).values()]).toMatchObject([
    { inode: 7, peer: 8, packetType: undefined, path: '' },
    { inode: 8, peer: 7, path: '/run/é\n' },
    { inode: 9, packetType: 'datagram', path: '@/tmp/x', isListening: false },
    { inode: 5, packetType: 'seqpacket', isListening: true, pendingConnections: 3 },
  ]);
});

test.each([
  ['/tmp/.X11-unix/X0', true],
  ['@/tmp/.X11-unix/X1', true],
  ['/run/user/1000/wayland-0', true],
  ['127.0.0.1:6010', true],
  ['10.0.0.1:6010', false],
  ['127.0.0.1:5432', false],
  ['/run/postgresql/.s.PGSQL.5432', false],
])('decides whether %s is a display server: %s', (peer, expected) => {
  expect(isDisplayServer(peer)).toBe(expected);
});
