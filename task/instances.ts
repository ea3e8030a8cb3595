// Applies codecs to a task's state. V8's serializer would lose the class of an instance. Instances with a
// codec are therefore replaced by placeholders before serialization, and rebuilt after deserialization.
// Extraction never modifies the task's own state.
import { types } from 'node:util';
import type { ValueClassifier, NamedCodec } from './value-kinds';
import { StateError } from './validate-state';

/**
 * An extracted instance: the empty object that replaces the instance in the state, the codec's name, and the
 * result of toState().
 */
export type ExtractedInstance = readonly [placeholder: object, codec: string, state: unknown];

/**
 * Deep-copies arrays, objects, maps and sets, preserving shared references and cycles. Replaces instances
 * with placeholders, and leaves all other values unchanged.
 */
class InstanceExtractor {
  readonly extracted: ExtractedInstance[] = [];
  private readonly copies = new Map<object, object>();
  private readonly inProgress = new Set<object>();

  constructor(private readonly kinds: ValueClassifier) {}

  copy(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value;
    const existing = this.copies.get(value);
    if (existing !== undefined) return existing;
    const kind = this.kinds.classify(value);
    switch (kind.category) {
      case 'object':
        return this.copyProperties(value, this.registerCopy(value, {}));
      case 'bare':
        return this.copyProperties(value, this.registerCopy(value, Object.create(null) as object));
      case 'array':
        return this.copyProperties(value, this.registerCopy(value, new Array((value as unknown[]).length)));
      case 'map':
        return this.copyMap(value as Map<unknown, unknown>);
      case 'set':
        return this.copySet(value as Set<unknown>);
      case 'instance':
        return this.extractInstance(value, kind.codec);
      default:
        return value;
    }
  }

  private registerCopy<T extends object>(original: object, copy: T): T {
    this.copies.set(original, copy);
    return copy;
  }

  private copyProperties(from: object, to: object): object {
    for (const [key, value] of Object.entries(from)) setOwnProperty(to, key, this.copy(value));
    return to;
  }

  private copyMap(from: Map<unknown, unknown>): object {
    const to = this.registerCopy(from, new Map<unknown, unknown>());
    for (const [key, value] of from) to.set(this.copy(key), this.copy(value));
    return to;
  }

  private copySet(from: Set<unknown>): object {
    const to = this.registerCopy(from, new Set<unknown>());
    for (const value of from) to.add(this.copy(value));
    return to;
  }

  private extractInstance(value: object, codec: NamedCodec): object {
    if (this.inProgress.has(value)) {
      throw new StateError(
        `an instance of ${codec.name} in the state contains itself through toState(): omit the back reference from toState() and set it in the outer object's fromState()`,
      );
    }
    this.inProgress.add(value);
    const placeholder = {};
    this.extracted.push([placeholder, codec.name, this.copy(codec.toState(value))]);
    this.inProgress.delete(value);
    return this.registerCopy(value, placeholder);
  }
}

/**
 * Returns a copy of the state with placeholders for instances, together with the extracted instances.
 *
 * @throws {StateError} if an instance contains itself through toState()
 */
export function extractInstances(
  state: unknown,
  kinds: ValueClassifier,
): { readonly state: unknown; readonly extracted: readonly ExtractedInstance[] } {
  const extractor = new InstanceExtractor(kinds);
  return { state: extractor.copy(state), extracted: extractor.extracted };
}

/**
 * Walks the state in the order of extraction, so that an instance's contents are restored before the
 * instance.
 */
class InstanceRestorer {
  private readonly seen = new Set<object>();
  private readonly restored = new Map<object, unknown>();
  private readonly extracted: ReadonlyMap<object, ExtractedInstance>;

  constructor(
    extracted: readonly ExtractedInstance[],
    private readonly codecs: readonly NamedCodec[],
  ) {
    this.extracted = new Map(extracted.map((entry) => [entry[0], entry]));
  }

  restore(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value;
    const extracted = this.extracted.get(value);
    if (extracted !== undefined) return this.restoreInstance(extracted);
    if (this.seen.has(value) || ArrayBuffer.isView(value)) return value;
    this.seen.add(value);
    if (types.isMap(value)) this.restoreMap(value);
    else if (types.isSet(value)) this.restoreSet(value);
    else for (const [key, inner] of Object.entries(value)) setOwnProperty(value, key, this.restore(inner));
    return value;
  }

  private restoreInstance([placeholder, name, state]: ExtractedInstance): unknown {
    if (this.restored.has(placeholder)) return this.restored.get(placeholder);
    const codec = this.codecs.find((entry) => entry.name === name);
    if (codec === undefined)
      throw new StateError(
        `the state contains an instance of ${name}, but this program has no codec with that name`,
      );
    const restoredValue = codec.fromState(this.restore(state));
    this.restored.set(placeholder, restoredValue);
    return restoredValue;
  }

  private restoreMap(target: Map<unknown, unknown>): void {
    const entries = [...target];
    target.clear(); // rebuild the map, or a replaced key would move to the end
    for (const [key, value] of entries) target.set(this.restore(key), this.restore(value));
  }

  private restoreSet(target: Set<unknown>): void {
    const values = [...target];
    target.clear();
    for (const value of values) target.add(this.restore(value));
  }
}

/** Replaces the placeholders in `state` with rebuilt instances, in place, and returns the state. */
export function restoreInstances(
  state: unknown,
  extracted: readonly ExtractedInstance[],
  codecs: readonly NamedCodec[],
): unknown {
  return new InstanceRestorer(extracted, codecs).restore(state);
}

// Treats `__proto__` as an ordinary property name.
function setOwnProperty(object: object, key: string, value: unknown): void {
  if (key === '__proto__')
    Object.defineProperty(object, key, { value, configurable: true, enumerable: true, writable: true });
  else (object as Record<string, unknown>)[key] = value;
}
