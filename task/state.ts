// Serializes and deserializes a task's state with V8's serializer. Values that V8 would silently lose or
// change are refused, repaired after reading (`Fixups`), or converted by the task's codecs. Before
// deserializing, the caller must authenticate the bytes (signed-checkpoint.ts).
import { Deserializer, Serializer } from 'node:v8';
import type { AnyCodec } from './define';
import { restoreInstances, extractInstances, type ExtractedInstance } from './instances';
import { ValueClassifier, resolveCodecs, type NamedCodec } from './value-kinds';
import { StateError, validateState, type Fixups } from './validate-state';

/** The first build of krg 0.1.0 stored two of the lists under the names `bare` and `at`. */
interface StoredFixups extends Partial<Fixups> {
  readonly bare?: Fixups['nullPrototype'];
  readonly at?: Fixups['regexpPositions'];
}

type SerializedState = readonly [
  state: unknown,
  repairs: StoredFixups | undefined,
  apart: readonly ExtractedInstance[] | undefined,
];

/** Serializes and deserializes the states of one task, using the task's codecs. */
export class StateFormat {
  private readonly codecs: readonly NamedCodec[];
  private readonly kinds: ValueClassifier;

  constructor(codecs: readonly AnyCodec[] = []) {
    this.codecs = resolveCodecs(codecs);
    this.kinds = new ValueClassifier(this.codecs);
  }

  /**
   * Serializes a state, leaving `headerBytes` zero bytes in front.
   *
   * @throws {StateError} with the path of the first value that cannot be serialized
   */
  write(state: unknown, headerBytes = 0): Buffer {
    const serialized = this.prepareForWrite(state);
    // Avoid DefaultSerializer, which turns two views of one buffer into two separate arrays.
    const serializer = new Serializer();
    if (headerBytes > 0) serializer.writeRawBytes(Buffer.alloc(headerBytes));
    serializer.writeHeader();
    wrapStateErrors(() => serializer.writeValue(serialized), 'written');
    return serializer.releaseBuffer();
  }

  private prepareForWrite(state: unknown): SerializedState {
    const { fixups, hasInstances } = validateState(state, this.kinds);
    if (!hasInstances) return [state, fixups, undefined];
    const extraction = extractInstances(state, this.kinds);
    return [
      extraction.state,
      validateState([extraction.state, extraction.extracted], this.kinds, 'the result of toState()').fixups,
      extraction.extracted,
    ];
  }

  /**
   * Deserializes a state.
   *
   * @throws {StateError} if this Node.js cannot read the data, which another version may have written
   */
  read(bytes: Buffer): unknown {
    const deserializer = new Deserializer(bytes);
    const [state, repairs, extracted] = wrapStateErrors(() => {
      deserializer.readHeader();
      return deserializer.readValue() as SerializedState;
    }, 'read');
    const { bare = [], at = [], nullPrototype = bare, regexpPositions = at, buffer = [] } = repairs ?? {};
    for (const object of nullPrototype) Object.setPrototypeOf(object, null);
    for (const object of buffer) Object.setPrototypeOf(object, Buffer.prototype as object);
    for (const [expression, lastIndex] of regexpPositions) expression.lastIndex = lastIndex;
    return extracted === undefined ? state : restoreInstances(state, extracted, this.codecs);
  }
}

function wrapStateErrors<T>(action: () => T, verb: string): T {
  try {
    return action();
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    const reason = message.includes('call stack size')
      ? 'it is nested too deeply: keep a long chain of objects in an array'
      : message;
    throw new StateError(`the state cannot be ${verb}: ${reason}`);
  }
}
