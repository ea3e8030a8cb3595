// Tests that a bounded number of bytes from a user's process cannot become an unbounded
// number of objects, queued frames or stored characters in the agent.
import { mkdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Writer } from 'protobufjs/minimal';
import { completeImages, MANIFEST_FILE, unsharedBytes, type Manifest } from '../../agent/checkpoint/store';
import { ManifestReceiver } from '../../agent/migration/common/tree-manifest';
import { serveRecalls } from '../../agent/migration/home/recalls';
import {
  changeEntries,
  changeField,
  entriesOf,
  fieldsOf,
  imageOf,
  messagesAt,
  withFields,
} from '../../agent/platform/criu/image-format';
import { writtenFiles } from '../../agent/platform/criu/images';
import { encodeControl } from '../../agent/platform/wire/control';
import { FramedSocket } from '../../agent/platform/native/framed-socket';
import { encodeFrame, FRAME, FrameReader } from '../../agent/platform/wire/frames';
import { readStreamPositions } from '../../agent/platform/native/stream-positions';
import { RunClient } from '../../agent/scheduling/remote-exec/run-client';
import { decodeRefusal, failure, refusal } from '../../proto/errors';
import { validateMessage } from '../../proto/validate';
import { isDeltaApplicable } from '../../task/delta';
import { scratchDirectory } from '../helpers/scratch';
import { readBuildId } from '../../agent/migration/preflight/elf';

const EMPTY = Buffer.alloc(0);
const HEADER = Buffer.alloc(8); // of a CRIU image
const scratch = scratchDirectory();
afterAll(() => scratch.remove());
afterEach(() => {
  jest.restoreAllMocks();
  return nextTurn(); // resets the limit on the work on images
});

const repeated = (bytes: Buffer, count: number): Buffer => Buffer.alloc(bytes.length * count, bytes);
const socketWith = (write: Duplex['_write']): Socket =>
  new Duplex({ read: () => undefined, write }) as Socket;

describe('frames', () => {
  const stateEnd = encodeFrame(FRAME.stateEnd);

  test("a reader accepts a socket's largest chunk of empty frames, but no larger buffer of them", () => {
    expect(new FrameReader().push(Buffer.alloc(1 << 16, stateEnd)).length).toBe(13_107);
    expect(() => new FrameReader().push(repeated(stateEnd, 16_385)).length).toThrow('more than 16384 frames');
  });

  test('the frames of stream state are counted across requests', () => {
    const receiver = new ManifestReceiver();
    receiver.add({ streams: repeated(stateEnd, 1024), manifest: null });
    expect(() => receiver.add({ streams: stateEnd, manifest: null })).toThrow('more than 1024 frames');
  });

  test.each([
    ['an impossible channel', 64, 0, EMPTY],
    ['an inexact offset', 0, 2 ** 53, EMPTY],
    ['padding', 0, 0, repeated(Buffer.from([8, 0]), 100)],
  ])('stream state with %s does not reach the home record', (_label, channel, offset, padding) => {
    const input = { offset, data: EMPTY, isWriterClosed: false, isReaderClosed: false };
    const payload = Buffer.concat([
      encodeControl('ChannelState', { channel, input, output: input }),
      padding,
    ]);
    expect(() => readStreamPositions(encodeFrame(FRAME.state, payload))).toThrow('invalid stream state');
  });

  test('a socket closes if its peer reads nothing, but not if the peer reads everything', async () => {
    const stalled = new FramedSocket(socketWith(() => undefined));
    const reading = new FramedSocket(socketWith((_chunk, _encoding, done) => done()));
    const payload = Buffer.alloc(1_000_000);
    for (let count = 0; count < 40; count++) {
      for (const socket of [stalled, reading]) socket.send(FRAME.program, payload);
      await nextTurn();
    }
    expect([stalled.closed, reading.closed]).toEqual([true, false]);
  });

  test("krgrun's single bytes are merged", () => {
    const socket = socketWith(() => undefined);
    const client = new RunClient(socket);
    for (let count = 0; count < 1024; count++) socket.emit('data', Buffer.from('x'));
    expect((client as unknown as { parts: Buffer[] }).parts.length).toBeLessThanOrEqual(Math.log2(1024));
  });

  test('a file server cannot recall more trees at once than an honest server does', async () => {
    const fileServers = { onRecall: (_server: object, _payload: Buffer): void => undefined };
    const remoteTrees = { get: jest.fn() };
    serveRecalls({ fileServers, remoteTrees, log: { warn: jest.fn() } } as never, jest.fn());
    for (const length of [16, 17])
      fileServers.onRecall({ number: 1 }, encodeControl('Recall', { pids: new Array(length).fill(1) }));
    await nextTurn();
    expect(remoteTrees.get).toHaveBeenCalledTimes(16);
  });
});

describe('CRIU images', () => {
  const field = Buffer.from([10, 0]); // field 1, empty
  const tooMany = (1 << 17) + 1;

  test.each([
    ['entries', () => entriesOf(Buffer.alloc(HEADER.length + 4 * tooMany))],
    ['fields', () => fieldsOf(repeated(field, tooMany))],
    ['values', () => messagesAt(repeated(field, tooMany), [1])],
  ])('a list of %s has a limit that fits in the heap', (name, list) => {
    expect(() => list().length).toThrow(`more than 131072 ${name}`);
  });

  const count = 3000;
  const filled = Buffer.from([10, 1, 7]); // field 1, one byte
  const entry = (message: Buffer): Buffer => imageOf(EMPTY, [{ message, raw: EMPTY }]);
  const image = (message: Buffer): Buffer => Buffer.concat([HEADER, repeated(entry(message), count)]);
  test.each([
    ['entries', () => changeEntries(image(field), () => filled), image(filled)],
    [
      'nested messages',
      () => changeField(repeated(field, count), 1, () => Buffer.of(7)),
      repeated(filled, count),
    ],
    ['fields', () => withFields(repeated(field, count), new Map([[1, 7]])), repeated(Buffer.of(8, 7), count)],
  ])('an edit of many %s keeps no object for each of them', (_label, edit, expected) => {
    const concat = jest.spyOn(Buffer, 'concat');
    expect(edit().equals(expected)).toBe(true);
    expect(Math.max(...concat.mock.calls.map(([parts]) => parts.length))).toBeLessThan(count / 2);
  });

  test('a file name cannot be much longer than PATH_MAX', () => {
    const listWithName = (length: number): number => {
      const file = Writer.create().uint32(16).uint32(1).uint32(50).string('/'.repeat(length)).finish();
      const message = Buffer.from(Writer.create().uint32(26).bytes(file).finish());
      writeFileSync(join(scratch.path, 'files.img'), imageOf(HEADER, [{ message, raw: EMPTY }]));
      return writtenFiles(scratch.path).length;
    };
    expect(listWithName(4096)).toBe(1);
    expect(() => listWithName(8193)).toThrow('a file name of more than 8192 bytes');
  });
});

describe('stored values', () => {
  const long = 'x'.repeat(100_000);

  test('a refusal is short whatever its parameters, and keeps its advice', () => {
    const advice = refusal('deleted-file-unreadable', { path: '' }).message.slice(-20);
    expect(refusal('deleted-file-unreadable', { path: long }).message.endsWith(advice)).toBe(true);
    for (const { message, detail = '' } of [
      refusal('deleted-file-unreadable', { path: long }),
      failure('reading', new Error(long)),
      decodeRefusal({ message: long, detail: long }),
    ])
      expect(Math.max(message.length, detail.length)).toBeLessThan(25_000);
  });

  test("a checkpoint's manifest holds only the start of the command", async () => {
    const [images = '', complete = ''] = ['images', 'complete'].map((name) => join(scratch.path, name));
    mkdirSync(images);
    await completeImages({ version: 1, images, complete, directory: '' }, { command: long } as Manifest);
    expect(statSync(join(complete, MANIFEST_FILE)).size).toBeLessThan(5000);
  });

  test.each([
    ['TreeDescription', 'channels', 128],
    ['DumpReply', 'channels', 128],
    ['DumpReply', 'steps', 256],
    ['Outcome', 'steps', 256],
  ])('%s has few %s', (type, name, limit) => {
    const validate = (length: number): unknown =>
      validateMessage(type, { [name]: new Array(length).fill({}) });
    expect([validate(limit), validate(limit + 1)]).toEqual([undefined, `${name} has too many entries`]);
  });

  test("the index of a task's delta is not parsed if it has more values than runs could have", () => {
    const index = Buffer.from(`${'['.repeat(5000)}${']'.repeat(5000)}`);
    const delta = Buffer.concat([Buffer.from('krgdiff\n'), Buffer.alloc(4), index]);
    delta.writeUInt32LE(index.length, 8);
    const parse = jest.spyOn(JSON, 'parse');
    expect(isDeltaApplicable(Buffer.alloc(1 << 20), delta)).toBe(false);
    expect(parse.mock.calls.length).toBe(0);
  });
});

test("reads only the first notes of a user's ELF file, and no long build ID", () => {
  const readIdAfter = (emptyNotes: number, idBytes: number): string | undefined => {
    const words = new Uint32Array(4096);
    words.set([0x464c457f, 0x101]); // 32 bits, little-endian
    words.set([64, 0, 0, 32 << 16, 1], 7); // one program header, at byte 64
    words.set([4, 96, 0, 0, 16_000], 16); // PT_NOTE, at byte 96
    words.set([4, idBytes, 3, 0x554e47], 24 + 3 * emptyNotes);
    return readBuildId(Buffer.from(words.buffer));
  };
  expect([readIdAfter(3, 2), readIdAfter(1000, 2), readIdAfter(3, 1000)]).toEqual([
    '0000',
    undefined,
    undefined,
  ]);
});

test('stops an edit that multiplies a long value by a repeated field', () => {
  const [message, value] = [repeated(Buffer.of(10, 0), 20_000), Buffer.alloc(1000)];
  expect(withFields(message, new Map([[1, value]]))).toHaveLength(1003);
  expect(() => changeField(message, 1, () => value).length).toThrow('too large');
});

test("visits each file of a checkpoint once, despite the links between the checkpoint's layers", async () => {
  const directory = join(scratch.path, 'layered');
  mkdirSync(join(directory, '1'), { recursive: true });
  writeFileSync(join(directory, '1/pages-1.img'), Buffer.alloc(4096, 1));
  symlinkSync('1', join(directory, 'parent'));
  expect(await unsharedBytes(directory)).toBe(4096);
});
