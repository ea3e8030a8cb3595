// Tests which socket addresses and options from a source node may reach krg-user-files, which runs as root.
import { assertSocketSyntax } from '../../../../../agent/migration/target/socket-syntax';
import { formatAddress } from '../../../../../agent/platform/linux/sockets';

function check(local: string, remote: string, options = '0.11=1'): () => void {
  return () =>
    assertSocketSyntax({
      sockets: [{ local, remote }],
      socketOptions: [{ pid: 2, fd: 3, options }],
    } as Parameters<typeof assertSocketSyntax>[0]);
}

const IPV4 = formatAddress('0100007F:1F90');
const IPV6 = formatAddress(`${'0'.repeat(24)}01000000:0050`);

test.each([
  [IPV4, IPV4, '1.47=-1,6.18=3000'],
  [IPV6, '', '41.25=1'],
  ['[::]:80', '[::ffff:10.0.0.1]:443', '41.25=1'],
  ['', '123456', '0.11=1'],
])('accepts the addresses %j and %j with the options %j', (local, remote, options) => {
  expect(check(local, remote, options)).not.toThrow();
});

test.each([
  [':1', '', undefined],
  [IPV4, `[${'f'.repeat(5000)}]:1`, undefined],
  ['', '1:w', undefined],
  [IPV4, '', '0.11=1\n'],
  [IPV4, '', `${'0.11=1,'.repeat(128)}0.11=1`],
])('rejects malformed strings (case %#)', (local, remote, options) => {
  expect(check(local, remote, options)).toThrow('is malformed');
});
