// Walks a task's state before serialization, and finds the values that V8's serializer would silently lose or
// change. The walk does not modify the state.
import { inspect, types } from 'node:util';
import type { ValueClassifier } from './value-kinds';

/**
 * Values that V8 deserializes slightly differently, and that the reader must repair: objects without a
 * prototype, Buffers, and each RegExp's `lastIndex`.
 */
export interface Fixups {
  readonly nullPrototype: object[];
  readonly buffer: object[];
  readonly regexpPositions: Array<readonly [RegExp, number]>;
}

export interface ValidationResult {
  readonly fixups: Fixups;
  /** True if the state contains a class instance that needs a codec (functions that encode and decode it). */
  readonly hasInstances: boolean;
}

/**
 * A state cannot be serialized or deserialized. If one value is at fault, the message starts with the value's
 * path, such as `state.queue[3].parser`.
 */
export class StateError extends Error {
  override readonly name = 'StateError';
}

// Longer arrays are not checked for named properties, because listing those names also lists every index.
const MAX_ARRAY_LENGTH_FOR_KEY_SCAN = 100;
const ACCESSOR_MESSAGE = 'is a getter or setter, which would become a plain value: keep it in the code';
const lookupGetter = (Object.prototype as unknown as { __lookupGetter__: (key: string) => unknown })
  .__lookupGetter__;
const lookupSetter = (Object.prototype as unknown as { __lookupSetter__: (key: string) => unknown })
  .__lookupSetter__;

class StateWalker {
  readonly fixups: Fixups = { nullPrototype: [], buffer: [], regexpPositions: [] };
  hasInstances = false;
  private readonly seen = new Set<object>();
  private readonly pending: object[] = [];

  constructor(
    private readonly root: unknown,
    private readonly name: string,
    private readonly kinds: ValueClassifier,
  ) {}

  run(): void {
    this.enqueue(this.root);
    for (let object = this.pending.pop(); object !== undefined; object = this.pending.pop())
      this.visit(object);
  }

  private enqueue(value: unknown): void {
    if (typeof value === 'object' && value !== null) {
      if (this.seen.has(value)) return;
      this.seen.add(value);
      this.pending.push(value);
    } else if (typeof value === 'function') {
      this.reject(value, 'is a function: keep functions in the code and only data in the state');
    } else if (typeof value === 'symbol') {
      this.reject(value, 'is a symbol, which cannot be serialized: use a string');
    }
  }

  private visit(object: object): void {
    const kind = this.kinds.classify(object);
    switch (kind.category) {
      case 'object':
        return this.visitProperties(object);
      case 'array':
        return this.visitElements(object as unknown[]);
      case 'whole':
        return;
      case 'instance':
        this.hasInstances = true;
        return;
      case 'refused':
        return this.reject(object, `is ${kind.reason}`);
      case 'bare':
        this.fixups.nullPrototype.push(object);
        return this.visitProperties(object);
      case 'buffer':
        this.fixups.buffer.push(object);
        return;
      case 'regexp':
        return this.visitRegExp(object as RegExp);
      case 'map':
        return (object as Map<unknown, unknown>).forEach((value, key) => {
          this.enqueue(key);
          this.enqueue(value);
        });
      case 'set':
        return (object as Set<unknown>).forEach((value) => this.enqueue(value));
    }
  }

  private visitRegExp(regexp: RegExp): void {
    if (regexp.lastIndex !== 0) this.fixups.regexpPositions.push([regexp, regexp.lastIndex]);
  }

  private visitElements(array: unknown[]): void {
    if (array.length <= MAX_ARRAY_LENGTH_FOR_KEY_SCAN) return this.visitProperties(array);
    for (let index = 0; index < array.length; index++) this.enqueue(array[index]);
  }

  private visitProperties(object: object): void {
    const keys = Object.keys(object);
    const implicitKeys = Array.isArray(object) ? 1 : 0; // the `length` property
    if (Reflect.ownKeys(object).length !== keys.length + implicitKeys) this.rejectHiddenKey(object, keys);
    for (const key of keys) {
      if (lookupGetter.call(object, key) !== undefined) this.reject(object, ACCESSOR_MESSAGE, key);
      const value = (object as Record<string, unknown>)[key];
      if (value === undefined && lookupSetter.call(object, key) !== undefined)
        this.reject(object, ACCESSOR_MESSAGE, key);
      this.enqueue(value);
    }
  }

  private rejectHiddenKey(object: object, keys: readonly string[]): never {
    const key =
      Reflect.ownKeys(object).find(
        (candidate) => typeof candidate === 'symbol' || (!keys.includes(candidate) && candidate !== 'length'),
      ) ?? '';
    this.reject(
      object,
      typeof key === 'symbol'
        ? 'has a symbol key, which cannot be serialized: use a string'
        : 'is not enumerable and would be lost: make it an ordinary property',
      key,
    );
  }

  private reject(culprit: unknown, reason: string, key?: string | symbol): never {
    throw new StateError(
      `${this.name}${pathTo(this.root, culprit)}${key === undefined ? '' : formatKey(key)} ${reason}`,
    );
  }
}

function formatKey(key: string | symbol): string {
  if (typeof key === 'symbol') return `[${String(key)}]`;
  if (/^\d+$/.test(key)) return `[${key}]`;
  return /^[\p{L}_$][\p{L}\p{N}_$]*$/u.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}

function* childEntries(object: object): Generator<readonly [step: string, value: unknown]> {
  if (types.isMap(object)) {
    for (const [key, value] of object) {
      yield ['.keys()', key];
      yield [`.get(${typeof key === 'object' && key !== null ? '...' : inspect(key)})`, value];
    }
  } else if (types.isSet(object)) {
    for (const value of object) yield ['.values()', value];
  } else if (!ArrayBuffer.isView(object)) {
    for (const key of Object.keys(object))
      yield [formatKey(key), Object.getOwnPropertyDescriptor(object, key)?.value];
  }
}

// Finds the shortest path to `target` by breadth-first search. Runs only to build an error message.
function pathTo(root: unknown, target: unknown): string {
  if (root === target) return '';
  const pathsByObject = new Map<object, string>([[root as object, '']]);
  for (const [object, path] of pathsByObject) {
    for (const [step, value] of childEntries(object)) {
      if (value === target) return path + step;
      if (typeof value === 'object' && value !== null && !pathsByObject.has(value))
        pathsByObject.set(value, path + step);
    }
  }
  return '';
}

/**
 * Checks that a state survives serialization unchanged, and collects the necessary fixups.
 *
 * @param name the first component of the paths in error messages
 * @throws {StateError} for the first unsupported value
 */
export function validateState(value: unknown, kinds: ValueClassifier, name = 'state'): ValidationResult {
  const walker = new StateWalker(value, name, kinds);
  walker.run();
  return walker;
}
