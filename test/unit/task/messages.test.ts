// Tests the messages between a runner, the process that executes a migratable JavaScript task, and the
// process that started the runner.
import {
  encodeMessage,
  acceptRunnerFields,
  MessageReader,
  MAX_RUNNER_JSON_BYTES,
  truncateTexts,
  type FromRunner,
} from '../../../task/messages';
import { parseArgument, formatResult } from '../../../task/format-result';

test('reassembles messages from chunks of any size', () => {
  const sent = [
    { type: 'began' },
    { type: 'checkpoint', sealed: Buffer.from('abcdef'), outputBytes: 3, reason: 'move', isStopped: true },
    { type: 'checkpoint', sealed: Buffer.alloc(0), outputBytes: 0, reason: 'start', isStopped: false },
    { type: 'late', ms: 7 },
  ];
  const bytes = Buffer.concat(sent.flatMap(encodeMessage));
  for (let step = 1; step <= bytes.length; step++) {
    const reader = new MessageReader<FromRunner>();
    const received = [];
    for (let offset = 0; offset < bytes.length; offset += step)
      received.push(...reader.push(bytes.subarray(offset, offset + step)));
    expect(received).toEqual(sent);
  }
});

test('throws on an impossible length instead of waiting for gigabytes', () => {
  expect(() => new MessageReader().push(Buffer.alloc(4, 0xff))).toThrow('invalid message length');
  const large = Buffer.concat(encodeMessage({ type: 'checkpoint', ...{ sealed: Buffer.alloc(100) } }));
  expect(() => new MessageReader(() => 99).push(large)).toThrow(
    'invalid length of field sealed: 100 bytes (limit 99)',
  );
});

test("truncates a runner's texts to fit the agent's size limit", () => {
  const text = '\u0001'.repeat(2 ** 20);
  const sent = { type: 'failed', message: text, stack: text, began: true };
  const read = (message: typeof sent): unknown[] =>
    new MessageReader(undefined, MAX_RUNNER_JSON_BYTES).push(Buffer.concat(encodeMessage(message)));
  expect(() => read(sent)).toThrow(/^invalid (message )?length/);
  expect(read(truncateTexts(sent))).toHaveLength(1);
});

describe('a message that the code of a task has forged', () => {
  const CHECKPOINT = { type: 'checkpoint', outputBytes: 1, reason: 'move', isStopped: true };
  const newReader = () => new MessageReader<FromRunner>(undefined, MAX_RUNNER_JSON_BYTES, acceptRunnerFields);

  // Encodes only the JSON part of a message.
  function header(fields: object, blobs: readonly unknown[]): Buffer {
    const json = Buffer.from(JSON.stringify([fields, blobs]));
    const length = Buffer.alloc(4);
    length.writeUInt32LE(json.length);
    return Buffer.concat([length, json]);
  }

  test.each<[string, object, unknown[]]>([
    ['the name of an event', { type: 'exit' }, []],
    ['the name of a method', { type: 'toString' }, []],
    ['a string for a number', { type: 'late', ms: '1' }, []],
    ['a checkpoint without a state', { ...CHECKPOINT, sealed: {} }, []],
    ['a length that is a string', CHECKPOINT, [['sealed', '0x10']]],
    ['a fraction of an output byte', { ...CHECKPOINT, outputBytes: 0.5 }, [['sealed', 1]]],
    ['a Buffer in another message', { type: 'ready' }, [['sealed', 1]]],
    [
      'two states',
      CHECKPOINT,
      [
        ['sealed', 1],
        ['sealed', 1],
      ],
    ],
    ['an object for a signal', { type: 'failed', message: '', stack: '', began: true, signal: {} }, []],
    ['a text that is not truncated', { type: 'log', text: 'x'.repeat(50_001) }, []],
  ])('is rejected immediately, and charges nothing, if it has %s', (_title, fields, blobs) => {
    const reader = newReader();
    expect(() => reader.push(header(fields, blobs))).toThrow(/^invalid/);
    expect(reader.bufferedBytes).toBe(0);
  });

  test('loses its unknown fields', () => {
    const bytes = Buffer.concat([
      header({ ...CHECKPOINT, ballast: [{}, {}] }, [['sealed', 1]]),
      Buffer.of(7),
    ]);
    expect(newReader().push(bytes)).toEqual([{ ...CHECKPOINT, sealed: Buffer.of(7) }]);
  });
});

const self: { self?: unknown } = {};
self.self = self;

test.each([
  ['text', 'text'],
  [undefined, ''],
  [null, 'null'],
  [499999500000n, '499999500000'],
  [0.5, '0.5'],
  [NaN, 'NaN'],
  [{ a: [1n, 'b'], c: new Map([['d', -2n]]) }, '{"a":[1,"b"],"c":{"d":-2}}'],
  [new Map([[1, 2]]), '[[1,2]]'],
  [new Float64Array([1, 2.5]), '[1,2.5]'],
  [self, '<ref *1> { self: [Circular *1] }'],
])("formats a task's result readably (case %#)", (result, text) => {
  expect(formatResult(result)).toBe(text);
});

test.each([
  ['1000000', 1_000_000],
  ['1e3', 1000],
  ['true', true],
  ['[1,2]', [1, 2]],
  ['"5"', '5'],
  ['count.txt', 'count.txt'],
  ['007', '007'],
  ['12345678901234567890', '12345678901234567890'],
  ['', ''],
])('parses the command-line argument %s', (arg, value) => {
  expect(parseArgument(arg)).toEqual(value);
});
