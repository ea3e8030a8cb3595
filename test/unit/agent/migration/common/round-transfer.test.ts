// Tests the limit on the files of a pre-copy round.
import { EventEmitter } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { imageBytes, receiveRound, sendRound } from '../../../../../agent/migration/common/round-transfer';

const MAX_FILES = 16_384;

test('rejects a round with more files than a process tree produces', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-round-'));
  function* chunks(): Generator<object> {
    yield { tree: {}, round: 1, file: '' };
    for (let index = 0; index <= MAX_FILES; index++)
      yield { tree: null, file: `pages-${index}.img`, data: Buffer.alloc(0) };
    yield { tree: null, file: '', last: true };
  }
  try {
    await expect(receiveRound(chunks() as never, () => directory)).rejects.toThrow('too many image files');
    expect(readdirSync(join(directory, '1'))).toHaveLength(MAX_FILES);
  } finally {
    rmSync(directory, { recursive: true });
  }
}, 60_000);

test('stops reading a round, and fails, when the target reports success before the last file', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-round-'));
  writeFileSync(join(directory, 'pages-1.img'), '');
  truncateSync(join(directory, 'pages-1.img'), 8 << 20);
  const stream = Object.assign(new EventEmitter(), { write: jest.fn(() => false), cancel: jest.fn() });
  const transfer = (_options: object, reply: (error: null, outcome: object) => void): object => {
    setImmediate(reply, null, { refusal: null });
    return Object.assign(stream, { end: () => undefined });
  };
  try {
    const outcome = await sendRound({ client: () => ({ transfer }) } as never, 2, { pid: 1 }, directory, 1);
    expect(outcome).toMatchObject({ code: 'pre-copy-failed' });
    expect([stream.write.mock.calls.length, stream.cancel.mock.calls.length]).toEqual([1, 1]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('rejects a second round in one stream, because each round costs work on the file system', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-round-'));
  const start = { tree: {}, round: 1, file: '' };
  try {
    await expect(receiveRound([start, start] as never, () => directory)).rejects.toThrow('only one round');
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('measures only the first files of a directory, which each poll of the progress lists again', () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-round-'));
  try {
    for (let index = 0; index < 2100; index++) writeFileSync(join(directory, `${index}.img`), 'x');
    expect(imageBytes(directory)).toBe(2048);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
