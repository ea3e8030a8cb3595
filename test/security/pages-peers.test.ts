// Tests krg-pages against a hostile peer on the loopback interface: a target that makes the sender store
// requests without end, a source without the token, and requests that the receiver's root broker must deny.
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { linkSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { createServer as createTlsServer, type TlsOptions, type TLSSocket } from 'node:tls';
import { createAuthority } from '../../agent/cluster/rpc/certificates';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { PagesLink, type PagesRole } from '../../agent/platform/native/pages-link';
import { attempt, findCgroup2Mount } from '../../agent/platform/linux/proc/proc';
import { clusterPort, dialEndpoint, NATIVE_DIRECTORY, PREAMBLE_BYTES } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';
import { injectSyscall } from '../helpers/inject-syscall';
import { scratchDirectory } from '../helpers/migration';

const MESSAGE = { hello: 1, welcome: 2, file: 3, endImages: 4, request: 5, urgent: 6, complete: 9 };
const [CHUNK, GAP, ACK] = [7, 8, 11];
const [MSG_FASTOPEN, SOCKADDR_BYTES] = [0x2000_0000, 16];
const PAGE = 4096n;
const TIMEOUT_MS = 20_000;
const scratch = scratchDirectory();
const nativeSockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
let transferCount = 0;
let pages: PagesLink;
/** The number of frames that krg-pages has sent to the agent. */
let frameCount = 0;

afterEach(() => pages.end());

afterAll(() => {
  nativeSockets.close();
  scratch.remove();
});

async function startPages(role: PagesRole): Promise<void> {
  const id = `${process.pid}.1.${++transferCount}`;
  pages = await PagesLink.start({ nativeDirectory: NATIVE_DIRECTORY, nativeSockets }, role, id);
  frameCount = 0;
  pages.link.on('frame', () => frameCount++);
}

/** Encodes a message of native/migration/pages/messages.h. */
function message(type: number, pid = 0, payload: Buffer = Buffer.alloc(0), address = 0n): Buffer {
  const header = Buffer.alloc(32);
  header.set([type, 1]);
  header.writeUInt32LE(payload.length, 4);
  header.writeUInt32LE(pid, 8);
  header.writeBigUInt64LE(address, 16);
  return Buffer.concat([header, payload]);
}

const request = (pid: number, bounds: readonly bigint[]): Buffer =>
  message(MESSAGE.request, pid, Buffer.from(BigUint64Array.from(bounds).buffer));
const times = <Item>(length: number, make: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => make(index));
const read = (pid: string, name: string): string =>
  attempt(() => readFileSync(`/proc/${pid}/${name}`, 'latin1')) ?? '';

/** Returns the processes of the current krg-pages, without zombies. */
const helperPids = (): string[] =>
  readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && read(pid, 'comm').startsWith('krg-pages'))
    .filter((pid) => read(pid, 'cmdline').includes(`\0${process.pid}.1.${transferCount}\0`));

/** Stops the process that reads from the network, which then ignores all orders like a busy process. */
function stopNetworkProcess(): void {
  const confined = helperPids().filter((pid) => /^Uid:\s+65531/m.test(read(pid, 'status')));
  const isChild = (pid: string): boolean =>
    helperPids().includes(/^PPid:\s+(\d+)/m.exec(read(pid, 'status'))?.[1] ?? '');
  process.kill(Number(confined.find(isChild)), 'SIGSTOP');
}

async function expectExitAtEnd(): Promise<void> {
  pages.end();
  try {
    await eventually(
      () => Promise.resolve(helperPids()),
      (pids) => pids.length === 0,
      TIMEOUT_MS,
    );
  } finally {
    for (const pid of helperPids()) attempt(() => process.kill(Number(pid), 'SIGKILL'));
  }
}

describe('the sender', () => {
  /** Starts a sender, and plays its target with `play`. Returns the target's port, which the caller closes. */
  async function connectSender(play: (socket: TLSSocket) => void, options: TlsOptions = {}): Promise<Server> {
    const token = randomBytes(32);
    const target = createTlsServer(
      { minVersion: 'TLSv1.3', pskCallback: () => token, ciphers: 'TLS_AES_128_GCM_SHA256', ...options },
      (socket) => play(socket.on('error', () => undefined).resume()),
    );
    const port = createServer((socket) =>
      socket.once(
        'readable',
        () => socket.read(PREAMBLE_BYTES) !== null && target.emit('connection', socket),
      ),
    );
    await once(port.listen(0, '127.0.0.1'), 'listening');
    await startPages('serve');
    const address = { host: '127.0.0.1', port: (port.address() as AddressInfo).port };
    pages.send(FRAME.connect, encodeControl('PagesConnect', { transport: { token, address } }));
    return port;
  }

  /** Plays a target that sends `messages` and then COMPLETE. Returns whether the sender accepted them all. */
  async function accepts(messages: readonly Buffer[]): Promise<boolean> {
    const port = await connectSender((socket) =>
      socket.write(Buffer.concat([message(MESSAGE.welcome), ...messages, message(MESSAGE.complete)])),
    );
    const hasRejected = (): boolean => pages.connectionError === 'invalid message from the peer';
    await pages.until(() => pages.completion !== undefined || hasRejected(), TIMEOUT_MS, 'no verdict');
    port.close();
    return !hasRejected();
  }

  // Every second page, so that no two ranges merge.
  const separateRanges = (batch: number): Buffer =>
    request(
      1,
      times(8192, (index) => BigInt(batch * 8192 + index) * PAGE),
    );

  test("rejects a target's certificate without decoding the certificate", async () => {
    const { certPem: cert, keyPem: key } = await createAuthority('target', new Date());
    const port = await connectSender(() => undefined, { cert, key, pskCallback: () => null });
    await pages
      .until(() => Boolean(pages.connectionError), TIMEOUT_MS, 'no verdict')
      .finally(() => port.close());
    expect(pages.connectionError).toContain('excessive message size');
  });

  test('accepts requests that arrive before the memory is open', async () => {
    expect(await accepts([...times(100, (pid) => request(pid, [0n, PAGE])), separateRanges(1)])).toBe(true);
  });

  test.each([
    ['requests for ever more processes', () => times(5000, (pid) => request(pid, [0n, PAGE]))],
    ['page faults of ever more processes', () => times(5000, (pid) => message(MESSAGE.urgent, pid))],
    ['ever more ranges', () => times(260, separateRanges)],
    ['a range that is not aligned', () => [request(1, [1n, PAGE])]],
    [
      'a page fault at the end of the address space',
      () => [message(MESSAGE.urgent, 1, undefined, 2n ** 64n - PAGE)],
    ],
  ])('disconnects a target that sends %s', async (_attack, messages) => {
    expect(await accepts(messages())).toBe(false);
  });

  // A quadratic merge would need many minutes.
  test('merges a request that fills the holes between half a million ranges', async () => {
    expect(await accepts([...times(128, separateRanges), request(1, [0n, 1n << 40n])])).toBe(true);
  });

  test('exits although the broker is waiting for a sender that takes no orders', async () => {
    const port = await connectSender((socket) => socket.write(message(MESSAGE.welcome)));
    await pages.until(() => pages.isConnected, TIMEOUT_MS, 'not connected');
    port.close();
    stopNetworkProcess();
    // Each frame causes an order, and far fewer orders fit into the sender's socket.
    times(5000, () => pages.send(FRAME.memory, encodeControl('PagesMemory', { processes: [] })));
    await expectExitAtEnd();
  });

  test("follows the agent's orders while the target never stops sending", async () => {
    // WELCOME discards the ranges, so the flood stays below the limit. Descending ranges are slow to insert.
    const bounds = times(4096, (index) => BigInt(4096 - index) * 2n * PAGE).flatMap((at) => [at, at + PAGE]);
    const batch = Buffer.concat([message(MESSAGE.welcome), request(1, bounds)]);
    const flood = Buffer.concat(times(256, () => batch));
    const port = await connectSender((socket) => {
      socket.on('drain', () => socket.write(flood)).write(flood);
    });
    await pages.until(() => pages.isConnected, TIMEOUT_MS, 'not connected');
    pages.send(FRAME.memory, encodeControl('PagesMemory', { processes: [] }));
    await pages.until(() => pages.isOpened, TIMEOUT_MS, 'the order was not followed');
    port.close();
    expect(pages.connectionError).toBeUndefined();
  });

  test('cannot choose where to connect, and dies with its broker, even if compromised', async () => {
    const port = await connectSender((socket) => socket.write(message(MESSAGE.welcome)));
    await pages.until(() => pages.isConnected, TIMEOUT_MS, 'not connected');
    port.close();
    const pattern = `krg-pages serve ${process.pid}.1.${transferCount}$`;
    const findSender = (): string =>
      spawnSync('pgrep', ['-u', '65531', '-f', pattern], { encoding: 'utf8' }).stdout.trim();
    const sender = findSender();
    expect([
      injectSyscall(sender, 'connect', 0, '', SOCKADDR_BYTES),
      injectSyscall(sender, 'sendto', 0, 0, 0, MSG_FASTOPEN, '', SOCKADDR_BYTES),
    ]).toEqual(['ENOSYS', 'ENOSYS']);
    process.kill(Number(sender), 'SIGSTOP');
    pages.end();
    await eventually(
      () => Promise.resolve(findSender()),
      (pid) => pid === '',
    );
  });

  test.each(['welcome', 'complete'] as const)('does not pass a flood of %s on to the agent', async (type) => {
    await accepts(times(20_000, () => message(MESSAGE[type])));
    await pause(300);
    expect(frameCount).toBeLessThan(10);
  });
});

describe('the receiver', () => {
  let token: Buffer;
  let directory: string;

  async function listen(quotaBytes?: number): Promise<void> {
    [token, directory] = [randomBytes(32), mkdtempSync(join(scratch.path, 'images-'))];
    const { endpoints } = await clusterPort();
    await startPages('fetch');
    pages.send(
      FRAME.listen,
      encodeControl('PagesListen', { transport: { token, endpoints }, directory, quotaBytes }),
    );
    await pages.until(() => pages.isListening, TIMEOUT_MS, 'not listening');
  }

  beforeEach(() => listen());

  const dial = async (key = token): Promise<TLSSocket> =>
    dialEndpoint((await clusterPort()).port, 'pages', token, key);
  const failure = (): Promise<void> => pages.until(() => false, TIMEOUT_MS, 'no failure');

  test("rejects a peer that knows the endpoint's ID but not the token", async () => {
    await expect(dial(randomBytes(32))).rejects.toThrow();
    expect(pages.isConnected).toBe(false);
    (await dial()).on('error', () => undefined).write(message(MESSAGE.hello, 0, token));
    await pages.until(() => pages.isConnected, TIMEOUT_MS, 'the real peer was not accepted');
  });

  test('does not pass a flood of the end of the images on to the agent', async () => {
    const flood = times(20_000, () => message(MESSAGE.endImages));
    (await dial())
      .on('error', () => undefined)
      .write(Buffer.concat([message(MESSAGE.hello, 0, token), ...flood]));
    await pages.until(() => pages.hasReceivedImages, TIMEOUT_MS, 'the images did not end');
    await pause(300);
    expect(frameCount).toBeLessThan(10);
  });

  test('does not write through a hard link among the images', async () => {
    const outside = join(scratch.path, 'outside');
    writeFileSync(outside, 'unchanged');
    linkSync(outside, join(directory, 'pages-1.img'));
    const file = message(MESSAGE.file, 0, Buffer.from('\x0b\0pages-1.imgchanged'));
    (await dial())
      .on('error', () => undefined)
      .write(Buffer.concat([message(MESSAGE.hello, 0, token), file]));
    await expect(failure()).rejects.toThrow('cannot write pages-1.img: Operation not permitted');
    expect(readFileSync(outside, 'utf8')).toBe('unchanged');
  });

  const block = (name: string, text: string, offset = 0n): Buffer =>
    message(
      MESSAGE.file,
      0,
      Buffer.from(`${String.fromCharCode(name.length)}\0${name}${text}`, 'latin1'),
      offset,
    );
  const sendAll = async (...messages: Buffer[]): Promise<void> =>
    void (await dial())
      .on('error', () => undefined)
      .write(Buffer.concat([message(MESSAGE.hello, 0, token), ...messages]));

  test.each([
    ['after the end of the images', [message(MESSAGE.endImages), block('files.img', 'more', 5n)]],
    ['beyond the end of the file', [block('files.img', 'more', 1n << 31n)]],
  ])('writes nothing %s', async (where, messages) => {
    await sendAll(block('files.img', 'first'), ...messages);
    await expect(failure()).rejects.toThrow(`image data ${where}`);
    expect(readFileSync(join(directory, 'files.img'), 'utf8')).toBe('first');
  });

  test('creates a limited number of files, even if they are empty', async () => {
    await sendAll(...times(16_385, (index) => block(`${index}.img`, '')));
    await expect(pages.until(() => false, 100_000, 'no failure')).rejects.toThrow('more than 16384 files');
    expect(readdirSync(directory).filter((name) => name.endsWith('.img'))).toHaveLength(16_384);
  }, 120_000);

  test('creates no file whose name the agent could not decode and remove', async () => {
    await sendAll(block('pages-\xff.img', 'data'), message(MESSAGE.endImages), block('files.img', 'late'));
    await expect(failure()).rejects.toThrow();
    expect(readdirSync(directory).filter((name) => name.startsWith('pages-'))).toEqual([]);
  });

  test('merges the acknowledgments of chunks while one is queued, and loses none', async () => {
    const [chunkCount, chunkBytes] = [20_000, 64n * PAGE];
    const chunk = message(CHUNK, 1, Buffer.from(Uint32Array.of(64).buffer)); // a run of 64 absent pages
    chunk.writeBigUInt64LE(chunkBytes, 24);
    const socket = await dial();
    socket.write(Buffer.concat([message(MESSAGE.hello, 0, token), ...times(chunkCount, () => chunk)]));
    const acknowledged: bigint[] = [];
    let unread = Buffer.alloc(0);
    for await (const data of socket) {
      for (
        unread = Buffer.concat([unread, data as Buffer]);
        unread.length >= 32;
        unread = unread.subarray(32)
      )
        if (unread[0] === ACK) acknowledged.push(unread.readBigUInt64LE(24));
      if (acknowledged.at(-1) === BigInt(chunkCount) * chunkBytes) break;
    }
    expect(acknowledged.at(-1)).toBe(BigInt(chunkCount) * chunkBytes);
    expect(acknowledged.length).toBeLessThan(chunkCount);
  });

  function gap(address: bigint, length: bigint): Buffer {
    const header = message(GAP, 1, undefined, address);
    header.writeBigUInt64LE(length, 24);
    return header;
  }

  test.each([
    ['address', gap(1n, PAGE)],
    ['length', gap(PAGE, 1n)],
  ])('disconnects a source that sends a gap with an unaligned %s', async (_field, invalid) => {
    await sendAll(invalid, message(MESSAGE.endImages));
    await pages.until(
      () => pages.hasReceivedImages || Boolean(pages.connectionError),
      TIMEOUT_MS,
      'no verdict',
    );
    expect(pages.connectionError).toBe('invalid message from the peer');
  });

  // A quadratic removal would need minutes.
  test('removes half a million missing ranges with one gap', async () => {
    const end = 2 ** 20 * Number(PAGE);
    const waitForMissingBytes = (bytes: number): Promise<void> => {
      pages.send(FRAME.progress);
      return pages.until(() => pages.missingBytes === bytes, TIMEOUT_MS, `not ${bytes} missing bytes`);
    };
    pages.send(FRAME.expect, encodeControl('PagesExpect', { ranges: [{ pid: 1, start: 0, end }] }));
    await waitForMissingBytes(end);
    const splits = times(2 ** 19, (index) => gap(BigInt(2 * index) * PAGE, PAGE));
    await sendAll(Buffer.concat(splits), gap(0n, BigInt(end) - PAGE), message(MESSAGE.endImages));
    await pages.until(() => pages.hasReceivedImages, TIMEOUT_MS, 'the gaps were not handled');
    await waitForMissingBytes(Number(PAGE));
  });

  test('exits although the worker takes no orders', async () => {
    stopNetworkProcess();
    await expectExitAtEnd();
  });

  test('has a memory limit', () => {
    const limits = helperPids().flatMap(
      (pid) => /^Max data size +(\w+)/m.exec(read(pid, 'limits'))?.[1] ?? [],
    );
    expect([...new Set(limits)]).toEqual([String(512 << 20)]);
  });

  test('sleeps while a TLS record is incomplete', async () => {
    // A relay appends the start of another record to the source's first messages.
    let suffix = Buffer.alloc(0);
    const target = connect((await clusterPort()).port, '127.0.0.1').on('error', () => undefined);
    const relay = createServer((source) => {
      target.pipe(source.on('error', () => undefined));
      source.on('data', (bytes: Buffer) => target.write(Buffer.concat([bytes, suffix])));
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const socket = await dialEndpoint((relay.address() as AddressInfo).port, 'pages', token);
    socket.on('error', () => undefined).write(message(MESSAGE.hello, 0, token));
    await pages.until(() => pages.isConnected, TIMEOUT_MS, 'not connected');
    suffix = Buffer.of(23, 3, 3);
    socket.write(message(MESSAGE.endImages));
    await pages.until(() => pages.hasReceivedImages, TIMEOUT_MS, 'the images did not end');
    const pids = helperPids();
    while (pids.some((pid) => /^State:\s+R/m.test(read(pid, 'status')))) await pause(10);
    // A receiver that spins sleeps only after it has closed the idle connection.
    await pause(100);
    const { connectionError } = pages;
    [socket, target].forEach((end) => end.destroy());
    relay.close();
    expect(connectionError).toBeUndefined();
  });

  // The worker passes every name on to the broker, as a compromised worker would.
  test("cannot open a checkpoint's manifest", async () => {
    pages.end();
    await listen(1 << 20);
    writeFileSync(join(directory, 'checkpoint.json'), 'unchanged');
    await sendAll(block('files.img', 'image'), block('checkpoint.json', 'forged'));
    await expect(failure()).rejects.toThrow('cannot write checkpoint.json: Operation not permitted');
    const contents = ['files.img', 'checkpoint.json'].map((name) =>
      readFileSync(join(directory, name), 'utf8'),
    );
    expect(contents).toEqual(['image', 'unchanged']);
  });

  test("gets no access to a cgroup other than its own guest's", async () => {
    pages.send(FRAME.expect, encodeControl('PagesExpect', { ranges: [], cgroup: findCgroup2Mount() }));
    await expect(failure()).rejects.toThrow(/cannot open the guest's cgroup .*: Operation not permitted/);
  });
});
