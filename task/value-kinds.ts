// Classifies the objects in a task's state by how V8's serializer treats them: preserved, preserved after a
// fixup, in need of a codec, or unsupported. The classification is cached by prototype.
import { types } from 'node:util';
import type { AnyCodec } from './define';

/** A normalized codec. Serialization finds the codec by `prototype`, and deserialization by `name`. */
export interface NamedCodec {
  readonly name: string;
  readonly prototype: object;
  readonly toState: (instance: unknown) => unknown;
  readonly fromState: (state: unknown) => unknown;
}

/**
 * The category of an object. `bare` is an object without a prototype, `instance` needs a codec, and `whole`
 * is an object whose contents need no inspection.
 */
export type ValueKind =
  | { readonly category: 'object' | 'bare' | 'array' | 'map' | 'set' | 'regexp' | 'buffer' | 'whole' }
  | { readonly category: 'instance'; readonly codec: NamedCodec }
  | { readonly category: 'refused'; readonly reason: string };

const ERRORS = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

// Errors need codecs, because Node.js versions cannot read each other's serialized errors, and V8 drops
// custom properties.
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

// Small Buffers are slices of Node's shared pool, and V8 would serialize the whole pool. Such Buffers are
// therefore copied by `pooledBufferCodec`.
const isPooled = ({ length, buffer: { byteLength } }: Buffer): boolean =>
  // Some Node.js versions pad the pool for alignment.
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
 * Returns the built-in codecs and the task's codecs in normalized form.
 *
 * @throws {TypeError} if two codecs have the same name, because a checkpoint could not distinguish them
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

// Recognizes built-in types by the depth of the prototype chain, because each vm context has its own Object,
// Array and Map prototypes. A subclass has one more prototype in its chain.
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

/** Classifies objects. Except for Buffers, at most one object per prototype is inspected. */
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
