// What v8 makes of each sort of object in a state: carries it whole, or with something put right afterwards;
// only a codec can save it; it cannot travel. Told by the prototype, so that each is looked at once.
import { types } from 'node:util';
import type { AnyCodec } from './define';

/** A codec as it is used: by the prototype of its instances when writing, by name when reading. */
export interface NamedCodec {
  readonly name: string;
  readonly prototype: object;
  readonly toState: (instance: unknown) => unknown;
  readonly fromState: (state: unknown) => unknown;
}

/**
 * `bare`: an object without prototype. `instance`: a codec has to save it. `whole`: nothing in it needs a
 * look.
 */
export type ValueKind =
  | { readonly category: 'object' | 'bare' | 'array' | 'map' | 'set' | 'regexp' | 'buffer' | 'whole' }
  | { readonly category: 'instance'; readonly codec: NamedCodec }
  | { readonly category: 'refused'; readonly reason: string };

const ERRORS = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

// Node.js versions do not read each other's errors, and v8 drops what was added to them.
const errorCodecs = ERRORS.map((type): AnyCodec => ({
  type,
  toState: (error: Error) => ({
    ...error,
    message: error.message,
    stack: error.stack,
    ...(error.cause === undefined ? {} : { cause: error.cause }),
  }),
  fromState: ({ message, stack, cause, ...rest }: Error) => {
    const error = Object.assign(new type(message), rest);
    Object.defineProperty(error, 'stack', {
      value: stack,
      configurable: true,
      writable: true,
      enumerable: false,
    });
    return cause === undefined
      ? error
      : Object.defineProperty(error, 'cause', {
          value: cause,
          configurable: true,
          writable: true,
          enumerable: false,
        });
  },
}));

// Small Buffers are parts of a large one that Node.js keeps for all of them, and v8 would write the whole of
// it.
const isPooled = ({ length, buffer: { byteLength } }: Buffer): boolean =>
  // some align it
  length < byteLength && byteLength >= Buffer.poolSize && byteLength <= Buffer.poolSize + 4096;
const pooledBufferCodec: AnyCodec = {
  type: Buffer as unknown as new () => Buffer,
  name: 'Buffer',
  toState: (buffer: Buffer) => new Uint8Array(buffer),
  fromState: ({ buffer, byteOffset, length }: Uint8Array) => Buffer.from(buffer, byteOffset, length),
};

const builtInCodecs: readonly AnyCodec[] = [
  ...errorCodecs,
  pooledBufferCodec,
  { type: URL, toState: (url: URL) => url.href, fromState: (href: string) => new URL(href) },
  {
    type: URLSearchParams,
    toState: (query: URLSearchParams) => query.toString(),
    fromState: (text: string) => new URLSearchParams(text),
  },
];

const adviceByTag: Readonly<Record<string, string>> = {
  Promise: 'a Promise: await it before the checkpoint',
  SharedArrayBuffer: 'a SharedArrayBuffer, which cannot migrate: copy it into an ArrayBuffer',
  WeakMap: 'a WeakMap, which cannot be enumerated: use a Map',
  WeakSet: 'a WeakSet, which cannot be enumerated: use a Set',
  WeakRef: 'a WeakRef: store the object itself',
  Generator: 'a generator, which cannot be serialized: store its progress as plain values',
  AsyncGenerator: 'a generator, which cannot be serialized: store its progress as plain values',
};

/**
 * Codecs of a task and those krg has itself. Throws when two have one name: a checkpoint would not tell them
 * apart.
 */
export function resolveCodecs(codecs: readonly AnyCodec[] = []): NamedCodec[] {
  const named = [...builtInCodecs, ...codecs].map((codec): NamedCodec => {
    const type = typeof codec === 'function' ? codec : codec.type;
    return {
      name: codec.name ?? type.name,
      prototype: type.prototype as object,
      toState: (instance) => codec.toState(instance as never),
      fromState: (state) => codec.fromState(state as never),
    };
  });
  const duplicate = named.find(
    ({ name }, index) => named.findIndex((other) => other.name === name) !== index,
  );
  if (duplicate !== undefined)
    throw new TypeError(`duplicate codec name ${duplicate.name}: rename one of the codecs`);
  return named;
}

const parentPrototype = (prototype: object): object | null =>
  Object.getPrototypeOf(prototype) as object | null;

const categoryTests: ReadonlyArray<
  readonly [is: (object: unknown) => boolean, sort: 'array' | 'map' | 'set' | 'regexp' | 'whole']
> = [
  [Array.isArray, 'array'],
  [types.isMap, 'map'],
  [types.isSet, 'set'],
  [types.isRegExp, 'regexp'],
  [types.isDate, 'whole'],
  [types.isArrayBuffer, 'whole'],
  [types.isNumberObject, 'whole'],
  [types.isStringObject, 'whole'],
  [types.isBooleanObject, 'whole'],
  [types.isBigIntObject, 'whole'],
];

// Prototypes are not compared: code in a vm context has its own Object, Array and Map. A derived class is
// told by one prototype more.
function builtInKind(sample: object, prototype: object): ValueKind | undefined {
  const parent = parentPrototype(prototype);
  if (parent === null) return Object.hasOwn(prototype, 'isPrototypeOf') ? { category: 'object' } : undefined;
  const root = parentPrototype(parent);
  if (types.isTypedArray(sample))
    return root !== null && parentPrototype(root) === null ? { category: 'whole' } : undefined;
  if (root !== null) return undefined;
  const category = types.isDataView(sample)
    ? 'whole'
    : categoryTests.find(([matches]) => matches(sample))?.[1];
  return category === undefined ? undefined : { category };
}

function unsupportedKind(sample: object, prototype: object): ValueKind {
  const tag = Object.prototype.toString.call(sample).slice(8, -1);
  const { constructor } = prototype as { constructor?: unknown };
  const name =
    typeof constructor === 'function' && constructor.name !== '' ? constructor.name : 'an anonymous class';
  return {
    category: 'refused',
    reason: adviceByTag[tag] ?? `an instance of ${name}: give it a toState/fromState pair`,
  };
}

/** Looks at one object of each prototype and knows the others. */
export class ValueClassifier {
  private readonly kindsByPrototype = new Map<object | null, ValueKind>([[null, { category: 'bare' }]]);
  private readonly pooledBufferKind: ValueKind | undefined;

  constructor(codecs: readonly NamedCodec[]) {
    for (const codec of codecs) this.kindsByPrototype.set(codec.prototype, { category: 'instance', codec });
    this.pooledBufferKind = this.kindsByPrototype.get(Buffer.prototype as object);
    this.kindsByPrototype.set(Buffer.prototype as object, { category: 'buffer' });
  }

  classify(object: object): ValueKind {
    const prototype = Object.getPrototypeOf(object) as object | null;
    const cached = this.kindsByPrototype.get(prototype);
    if (cached?.category === 'buffer' && isPooled(object as Buffer)) return this.pooledBufferKind ?? cached;
    if (cached !== undefined || prototype === null) return cached ?? { category: 'bare' };
    const kind = builtInKind(object, prototype) ?? unsupportedKind(object, prototype);
    this.kindsByPrototype.set(prototype, kind);
    return kind;
  }
}
