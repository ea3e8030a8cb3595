// Tests the serialization of the state of a task (a JavaScript program that migrates without CRIU): which
// values survive, and which values are rejected.
import { codec, type AnyCodec } from '../../../task/define';
import { StateFormat } from '../../../task/state';

const again = <T>(state: T, codecs: readonly AnyCodec[] = []): T =>
  new StateFormat(codecs).read(new StateFormat(codecs).write(state)) as T;

class Parser {
  #rest: string;

  constructor(
    rest: string,
    readonly owner?: { parser?: Parser },
  ) {
    this.#rest = rest;
  }

  next(): string {
    const [first = ''] = this.#rest;
    this.#rest = this.#rest.slice(1);
    return first;
  }

  get left(): string {
    return this.#rest;
  }
}

class Point {
  constructor(
    readonly x: number,
    readonly y: number,
  ) {}

  static toState({ x, y }: Point): readonly [number, number] {
    return [x, y];
  }

  static fromState([x, y]: readonly [number, number]): Point {
    return new Point(x, y);
  }
}

const parserCodec = codec({
  type: Parser,
  toState: ({ left, owner }) => ({ left, owner }),
  fromState: ({ left, owner }) => new Parser(left, owner),
});

test('preserves object identity, cycles and shared buffers', () => {
  const original: { self?: object; both: Map<object, object>; wide: Float64Array; bytes: Uint8Array } = {
    both: new Map(),
    wide: new Float64Array([1, 2]),
    bytes: new Uint8Array(0),
  };
  original.self = original;
  original.bytes = new Uint8Array(original.wide.buffer, 8);
  original.both.set(original, original.both);
  const restored = again(original);
  expect(restored.self).toBe(restored);
  expect(restored.both.get(restored)).toBe(restored.both);
  expect(restored.bytes.buffer).toBe(restored.wide.buffer);
  expect([restored.bytes.byteOffset, restored.wide[1]]).toEqual([8, 2]);
});

test("preserves values that V8's serializer alone would alter", () => {
  const found = /b/g;
  found.exec('abab');
  const restored = again({
    bare: Object.assign(Object.create(null) as object, { a: 1 }),
    text: Buffer.from('krg'),
    found,
    where: new URL('http://a.b/c'),
    why: new RangeError('far', { cause: new Error('near') }),
  });
  expect(Object.getPrototypeOf(restored.bare)).toBeNull();
  expect(restored.text.toString('hex')).toBe('6b7267');
  expect(restored.found.exec('abab')?.index).toBe(3);
  expect(restored.where.pathname).toBe('/c');
  expect(restored.why).toBeInstanceOf(RangeError);
  expect(restored.why.cause).toMatchObject({
    message: 'near',
    stack: expect.stringContaining('state.test.ts') as string,
  });
});

test('restores class instances through their codecs, preserving identity and position', () => {
  const parser = new Parser('abc');
  parser.next();
  const restored = again(
    {
      first: parser,
      again: new Map([
        [parser, new Set([new Point(1, 2), parser])],
        [new Parser('z'), new Set()],
      ]),
    },
    [parserCodec, Point],
  );
  expect([...restored.again.keys()][0]).toBe(restored.first);
  expect(restored.first.next()).toBe('b');
  const [point, same] = [...(restored.again.get(restored.first) ?? [])];
  expect(point).toEqual(new Point(1, 2));
  expect(same).toBe(restored.first);
});

test('allows an instance to refer to the enclosing state, but rejects an instance that contains itself', () => {
  const owner: { parser?: Parser } = {};
  owner.parser = new Parser('abc', owner);
  const restored = again(owner, [parserCodec]);
  expect(restored.parser?.owner).toBe(restored);
  expect(() => again({ first: owner.parser }, [parserCodec])).toThrow(
    'an instance of Parser in the state contains itself through toState()',
  );
});

const invalidStates: ReadonlyArray<[unknown, string]> = [
  [
    { queue: [0, 1, 2, { parser: new Parser('') }] },
    'state.queue[3].parser is an instance of Parser: give it a toState/fromState pair',
  ],
  [{ on: { 'a-b': () => 1 } }, 'state.on["a-b"] is a function: '],
  [new Map([['x', [Symbol('s')]]]), "state.get('x')[0] is a symbol"],
  [{ a: { [Symbol('key')]: 1 } }, 'state.a[Symbol(key)] has a symbol key'],
  [
    [
      {
        get total() {
          return 1;
        },
      },
    ],
    'state[0].total is a getter or setter',
  ],
  [
    [
      {
        set total(_value: number) {
          /* intentionally empty */
        },
      },
    ],
    'state[0].total is a getter or setter',
  ],
  [{ a: Object.defineProperty({}, 'secret', { value: 1 }) }, 'state.a.secret is not enumerable'],
  [{ a: Promise.resolve() }, 'state.a is a Promise: await it'],
  [{ a: new Set([new WeakMap()]) }, 'state.a.values() is a WeakMap'],
  [{ a: new SharedArrayBuffer(1) }, 'state.a is a SharedArrayBuffer'],
  [
    {
      a: (function* () {
        yield 1;
      })(),
    },
    'state.a is a generator',
  ],
  [{ a: new (class extends Map {})() }, 'state.a is an instance of an anonymous class'],
  [{ a: new (class Own extends Error {})() }, 'state.a is an instance of Own'],
  [() => 1, 'state is a function'],
];

test.each(invalidStates)(
  'rejects a value that would be lost, and names its path (case %#)',
  (state, expectedMessage) => {
    expect(() => new StateFormat().write(state)).toThrow(expectedMessage);
  },
);

test('validates the result of toState(), and rejects two codecs with the same name', () => {
  const bad = codec({ type: Parser, toState: () => ({ call: () => 1 }), fromState: () => new Parser('') });
  expect(() => new StateFormat([bad]).write({ a: new Parser('') })).toThrow(
    /^the result of toState\(\).*\.call is a function/,
  );
  expect(() => new StateFormat([bad, parserCodec])).toThrow('duplicate codec name Parser');
});

test('reports a clear error for a state that is nested too deeply for the stack', () => {
  let chain: object | undefined;
  for (let i = 0; i < 100_000; i++) chain = { chain };
  expect(() => new StateFormat().write(chain)).toThrow(
    'the state cannot be written: it is nested too deeply',
  );
});
