// Tests that a peer cannot crash the agent with HTTP/2 streams that it resets at the join port. n1 is the victim,
// and n2 is a machine without a certificate.
import { startLab, type Lab } from '../helpers/lab';

// Sends requests for an unknown method, and resets the last one. While writing the first replies, the
// server postpones the remaining frames, and then processes the last request together with the reset.
const CLIENT = `import socket, ssl, struct, sys, time
frame = lambda kind, flags, stream, data: struct.pack('>I', len(data))[1:] + struct.pack('>BBI', kind, flags, stream) + data
fields = [(b':method', b'POST'), (b':scheme', b'https'), (b':path', b'/unknown'), (b':authority', b'n1'), (b'content-type', b'application/grpc')]
headers = b''.join(bytes([0, len(name)]) + name + bytes([len(value)]) + value for name, value in fields)
context = ssl._create_unverified_context()
context.set_alpn_protocols(['h2'])
request = lambda stream, flags=5: frame(1, flags, stream, headers)
frames = (request(3) + request(7) + request(9, 4) + frame(0, 0, 9, bytes(5)) + frame(1, 5, 9, bytes([0, 1, 97, 1, 98]))
    + request(11) + frame(3, 0, 11, struct.pack('>I', 8)) + frame(4, 0, 0, struct.pack('>HI', 4, 0)))
for attempt in range(200):
    with context.wrap_socket(socket.create_connection((sys.argv[1], 7701))) as link:
        link.sendall(b'PRI * HTTP/2.0\\r\\n\\r\\nSM\\r\\n\\r\\n' + frame(4, 0, 0, b'') + frame(4, 1, 0, b''))
        time.sleep(attempt % 2 / 1000)
        link.sendall(frames)
        time.sleep(0.005)`;

let lab: Lab;

const findAgent = (): Promise<string> => lab.output('n1', ['pgrep', '-ox', 'krgd']);

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['sh', '-c', 'krgadm init && krgadm token create']);
}, 120_000);
afterAll(() => lab.stop());

test('survives a client that resets a request before the request is rejected', async () => {
  const [agentPid, addresses] = await Promise.all([findAgent(), lab.output('n1', ['hostname', '-I'])]);
  await lab.output('n2', ['python3', '-c', CLIENT, addresses.split(' ')[0] ?? '']);
  await lab.output('n1', ['krgadm', 'nodes']);
  expect(await findAgent()).toBe(agentPid);
}, 60_000);
