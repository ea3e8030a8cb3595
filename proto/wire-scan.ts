// Measures a protobuf message without decoding the message. Two bytes on the wire can become an object with
// dozens of properties, so a limit on bytes alone does not bound the cost of decoding. Pure functions.
import { BufferReader, Enum, MapField, Type, types, type Field } from 'protobufjs/light';

const LENGTH_DELIMITED = 2;
/** The wire types of proto3. The other two delimit groups, which nest without a length. */
const WIRE_TYPES: ReadonlySet<number> = new Set([0, 1, LENGTH_DELIMITED, 5]);
const SCALAR_WIRE_TYPES: Readonly<Record<string, number | undefined>> = types.basic;

/** The part of a message type that the scan needs. */
interface Layout {
  readonly fieldsById: Readonly<Record<number, FieldLayout | undefined>>;
  readonly fieldsArray: readonly unknown[];
}
type FieldLayout = Pick<Field, 'name' | 'type' | 'resolvedType' | 'repeated'>;

class LimitExceeded extends Error {}

/**
 * Checks that decoding `bytes` as `type` creates at most `maxValues` values. Each field on the wire and each
 * element of a list counts as one value. Each nested message also counts once per declared field, because the
 * decoder fills in the defaults. The scan stops at the limit, so its own cost is bounded too.
 *
 * @returns a description of the problem, or undefined if the message may be decoded
 */
export function scanMessage(type: Type, bytes: Uint8Array, maxValues: number): string | undefined {
  try {
    new Scanner(bytes, maxValues).message(type, bytes.length);
    return undefined;
  } catch (error) {
    return `the message ${error instanceof LimitExceeded ? 'has more than' : 'is malformed:'} ${(error as Error).message}`;
  }
}

// The scanner must see the same fields as the decoder. It therefore reads numbers with the decoder's own
// reader, and rejects a field with the wrong wire type, which the decoder would skip.
class Scanner {
  private readonly reader: BufferReader;
  private values = 0;

  constructor(
    bytes: Uint8Array,
    private readonly maxValues: number,
  ) {
    this.reader = new BufferReader(bytes);
  }

  message({ fieldsById, fieldsArray }: Layout, length: number): void {
    this.count(fieldsArray.length);
    this.repeatFor(length, () => {
      const tag = this.reader.uint32();
      const [field, wireType] = [fieldsById[tag >>> 3], tag & 7];
      if (!WIRE_TYPES.has(wireType)) throw new Error(`unsupported wire type ${wireType}`);
      if (field === undefined) this.reader.skipType(wireType);
      else this.field(field, wireType);
    });
  }

  private field(field: FieldLayout, wireType: number): void {
    const nested = nestedLayoutOf(field);
    const scalar = field.resolvedType instanceof Enum ? 'int32' : field.type;
    const expected = nested === undefined ? SCALAR_WIRE_TYPES[scalar] : LENGTH_DELIMITED;
    const isPacked = field.repeated && wireType === LENGTH_DELIMITED && expected !== LENGTH_DELIMITED;
    if (isPacked) this.repeatFor(this.reader.uint32(), () => this.number(scalar));
    else if (wireType !== expected) throw new Error(`${field.name} has the wrong wire type`);
    else if (nested !== undefined) this.message(nested, this.reader.uint32());
    else if (wireType === LENGTH_DELIMITED) this.reader.skip(this.reader.uint32());
    else this.number(scalar);
  }

  private number(scalar: string): void {
    this.reader[scalar as 'uint32']();
  }

  // Calls `readValue` until exactly `length` bytes are consumed.
  private repeatFor(length: number, readValue: () => void): void {
    const end = this.reader.pos + length;
    while (this.reader.pos < end) {
      this.count(1);
      readValue();
    }
    if (this.reader.pos !== end) throw new Error('a field extends beyond its message');
  }

  private count(values: number): void {
    this.values += values;
    if (this.values > this.maxValues) throw new LimitExceeded(`${this.maxValues} values`);
  }
}

// On the wire, each entry of a map is a message with the key as field 1 and the value as field 2.
function nestedLayoutOf(field: FieldLayout): Layout | undefined {
  if (!(field instanceof MapField))
    return field.resolvedType instanceof Type ? field.resolvedType : undefined;
  const { name, keyType, type, resolvedType } = field;
  const key = { name, type: keyType, resolvedType: null, repeated: false } as const;
  const value = { name, type, resolvedType, repeated: false };
  return { fieldsById: { 1: key, 2: value }, fieldsArray: [key, value] };
}
