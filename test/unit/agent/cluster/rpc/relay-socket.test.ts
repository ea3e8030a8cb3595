// Tests the authentication and keepalive of relay sockets. A relay is the TLS connection that carries a
// migrated process tree's streams and signals between its home node and the node where the tree runs.
import { once, type EventEmitter } from 'node:events';
import { connect, type AddressInfo, type Socket } from 'node:net';
import { createServer as createPlainServer } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { runInThisContext } from 'node:vm';
import { createAuthority, issueNodeCertificate } from '../../../../../agent/cluster/rpc/certificates';
import {
  encodeFrame,
  encodeRefused,
  FRAME,
  FrameReader,
  readJoin,
  readRefused,
  type ReceivedFrame,
} from '../../../../../agent/platform/wire/frames';
import { bindPort, listenForPeers, type PeerListener } from '../../../../../agent/cluster/rpc/peer-listener';
import { RelaySocket } from '../../../../../agent/cluster/rpc/relay-socket';
import type { TlsFiles } from '../../../../../agent/cluster/rpc/peer-client';
import { eventually } from '../../../../helpers/eventually';
import { freePort } from '../../../../helpers/free-port';

const now = new Date();
const TREE_REF = { pid: 65602, generation: 3 };

async function tlsOf(
  authority: Awaited<ReturnType<typeof createAuthority>>,
  nodeId: number,
): Promise<TlsFiles> {
  const { certPem, keyPem } = await issueNodeCertificate(
    authority,
    { nodeId, nodeName: `n${nodeId}`, address: '127.0.0.1' },
    now,
  );
  return { ca: Buffer.from(authority.certPem), cert: Buffer.from(certPem), key: Buffer.from(keyPem) };
}

async function nextEvent(relay: RelaySocket, event: 'frame' | 'close'): Promise<ReceivedFrame> {
  return (await once(relay as unknown as EventEmitter, event))[0] as ReceivedFrame;
}

describe('over TLS', () => {
  let port: number;
  const kinds: string[] = [];
  let home: TlsFiles, remote: TlsFiles, foreignTls: TlsFiles, formerRemote: TlsFiles, listener: PeerListener;
  let accepted: RelaySocket | undefined;

  beforeAll(async () => {
    const authority = await createAuthority('a cluster', now);
    [home, remote] = [await tlsOf(authority, 1), await tlsOf(authority, 2)];
    foreignTls = { ...(await tlsOf(await createAuthority('another', now), 1)), ca: remote.ca };
    formerRemote = await tlsOf(authority, 2);
    port = await freePort();
    listener = await listenForPeers(bindPort('127.0.0.1', port), remote, undefined, {
      call: () => kinds.push('call'),
      relay: (socket) => {
        kinds.push('relay');
        accepted = new RelaySocket(socket);
        accepted.on('frame', (frame) =>
          accepted?.send(
            FRAME.refused,
            encodeRefused(true, `no ${readJoin(frame).pid}.${readJoin(frame).generation}`),
          ),
        );
        accepted.on('frame', () => accepted?.finish());
      },
    });
  });

  afterAll(() => listener.close());

  // A node trusts itself, even if it is a worker.
  test("rejects the listener's own node ID with a former key", async () => {
    const relay = RelaySocket.dial({ id: 2, address: '127.0.0.1', port }, formerRemote).join(TREE_REF);
    await nextEvent(relay, 'close');
    expect(kinds).toEqual([]);
  });

  test('sends the tree reference and delivers the refusal before the relay closes', async () => {
    const relay = RelaySocket.dial({ id: 2, address: '127.0.0.1', port }, home).join(TREE_REF);
    expect(readRefused(await nextEvent(relay, 'frame'))).toEqual({ permanent: true, message: 'no 65602.3' });
    await nextEvent(relay, 'close');
    expect(kinds).toEqual(['relay']);
  });

  test('sends the tree reference on a connection that was established earlier', async () => {
    const earlier = accepted;
    const relay = RelaySocket.dial({ id: 2, address: '127.0.0.1', port }, home);
    await eventually(() => Promise.resolve(accepted !== earlier), Boolean);
    kinds.pop(); // the other tests expect a single accepted connection
    expect(readRefused(await nextEvent(relay.join(TREE_REF), 'frame')).message).toBe('no 65602.3');
  });

  test.each([
    [
      'the client has no certificate of the cluster',
      () => RelaySocket.dial({ id: 2, address: '127.0.0.1', port }, foreignTls).join(TREE_REF),
    ],
    [
      'the server is not the intended node',
      () => RelaySocket.dial({ id: 7, address: '127.0.0.1', port }, home).join(TREE_REF),
    ],
  ])('closes without exchanging frames when %s', async (_label, join) => {
    const frames: ReceivedFrame[] = [];
    const relay = join();
    relay.on('frame', (frame) => frames.push(frame));
    await nextEvent(relay, 'close');
    expect(frames).toEqual([]);
  });

  test('checks the server even with NODE_TLS_REJECT_UNAUTHORIZED=0', async () => {
    const env = runInThisContext('process.env') as NodeJS.ProcessEnv; // Jest gives each test file a copy
    env.NODE_TLS_REJECT_UNAUTHORIZED = '0';
    const relay = RelaySocket.dial({ id: 7, address: '127.0.0.1', port }, home).join(TREE_REF);
    delete env.NODE_TLS_REJECT_UNAUTHORIZED;
    const onFrame = jest.fn();
    await nextEvent(relay.on('frame', onFrame), 'close');
    expect(onFrame).not.toHaveBeenCalled();
  });
});

describe('an idle relay', () => {
  let server: ReturnType<typeof createPlainServer>, peerSocket: Socket, relay: RelaySocket;

  beforeEach(async () => {
    jest.useFakeTimers({
      doNotFake: [
        'nextTick',
        'setImmediate',
        'clearImmediate',
        'queueMicrotask',
        'performance',
        'Date',
        'hrtime',
      ],
    });
    server = createPlainServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const localSocket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    [[peerSocket]] = (await Promise.all([
      once(server, 'connection'),
      once(localSocket, 'connect'),
    ])) as unknown as [[Socket], unknown];
    relay = new RelaySocket(localSocket as TLSSocket);
  });

  afterEach(() => {
    jest.restoreAllMocks();
    jest.useRealTimers();
    peerSocket.destroy();
    relay.close();
    server.close();
  });

  async function expectPing(): Promise<void> {
    jest.advanceTimersByTime(5000);
    expect(
      new FrameReader().push((await once(peerSocket, 'data'))[0] as Buffer).map(({ type }) => type),
    ).toEqual([FRAME.ping]);
  }

  test('is closed when the peer floods it with pings', async () => {
    // With a stopped clock, the time slice never ends, so that no reply is sent between the pings.
    jest.spyOn(performance, 'now').mockReturnValue(performance.now());
    peerSocket.on('error', () => undefined).write(Buffer.alloc(5 * 10_000, encodeFrame(FRAME.ping)));
    await nextEvent(relay, 'close');
    expect(relay.closed).toBe(true);
  });

  test('is closed when a ping is not answered', async () => {
    await expectPing();
    jest.advanceTimersByTime(3000);
    await nextEvent(relay, 'close');
  });

  test('stays open when the ping is answered', async () => {
    await expectPing();
    peerSocket.write(encodeFrame(FRAME.pong));
    await nextEvent(relay, 'frame');
    jest.advanceTimersByTime(3000);
    await expectPing();
    expect(relay.closed).toBe(false);
  });
});
