// Measures a protobuf message without decoding the message. Two bytes on the wire can become an object with
// dozens of properties, so a limit on bytes alone does not bound the cost of decoding. Pure functions.
import { BufferReader, Enum, MapField, Type, types, type Field } from 'protobufjs/light';

const LENGTH_DELIMITED = 2;
/** The wire types of proto3. The other two delimit groups, which nest without a length. */
const WIRE_TYPES: ReadonlySet<number> = new Set([0, 1, LENGTH_DELIMITED, 5]);
const SCALAR_WIRE_TYPES: Readonly<Record<string, number | undefined>> = types.basic;
/**
 * A map becomes an object, and V8 hashes an object's integer keys without a secret. Listing colliding keys
 * takes quadratic time. The limit is twice MAX_USER_GROUPS in native/lib/privileges.h.
 */
const MAX_INTEGER_KEYS = 2048;

/** The part of a message type that the scan needs. */
interface Layout {
  readonly fieldsById: Readonly<Record<number, FieldLayout | undefined>>;
  readonly fieldsArray: readonly unknown[];
}
type FieldLayout = Pick<Field, 'name' | 'type' | 'resolvedType' | 'repeated'> & { readonly isMapKey?: true };

class LimitExceeded extends Error {}

/**
 * Checks that decoding `bytes` as `type` creates at most `maxValues` values. Each field on the wire and each
 * element of a list counts as one value. Each nested message also counts once per declared field, because the
 * decoder fills in the defaults. The scan stops at the limit, so its own cost is bounded too. Also
 * checks that the message's maps have at most `MAX_INTEGER_KEYS` keys that are numbers or start with a digit.
 *
 * @param unusualTextValues the additional count for each string that has a byte outside printable ASCII. Decoding
 *   and masking such a string costs several times as much as a plain string.
 * @returns a description of the problem, or undefined if the message may be decoded
 */
export function scanMessage(
  type: Type,
  bytes: Uint8Array,
  maxValues: number,
  unusualTextValues = 0,
): string | undefined {
  try {
    new Scanner(bytes, maxValues, unusualTextValues).message(type, bytes.length);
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
  private integerKeys = 0;

  constructor(
    private readonly bytes: Uint8Array,
    private readonly maxValues: number,
    private readonly unusualTextValues: number,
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
      else if (field.isMapKey === true) this.mapKey(field, wireType);
      else this.field(field, wireType);
    });
  }

  private mapKey(key: FieldLayout, wireType: number): void {
    const start = this.reader.pos;
    const isInteger =
      key.type !== 'string' || (this.reader.uint32() > 0 && isDigit(this.bytes[this.reader.pos]));
    if (isInteger && ++this.integerKeys > MAX_INTEGER_KEYS)
      throw new LimitExceeded(`${MAX_INTEGER_KEYS} integer keys`);
    this.reader.pos = start;
    this.field(key, wireType);
  }

  private field(field: FieldLayout, wireType: number): void {
    const nested = nestedLayoutOf(field);
    const scalar = field.resolvedType instanceof Enum ? 'int32' : field.type;
    const expected = nested === undefined ? SCALAR_WIRE_TYPES[scalar] : LENGTH_DELIMITED;
    const isPacked = field.repeated && wireType === LENGTH_DELIMITED && expected !== LENGTH_DELIMITED;
    if (isPacked) this.repeatFor(this.reader.uint32(), () => this.number(scalar));
    else if (wireType !== expected) throw new Error(`${field.name} has the wrong wire type`);
    else if (nested !== undefined) this.message(nested, this.reader.uint32());
    else if (scalar === 'string') this.text(this.reader.uint32());
    else if (wireType === LENGTH_DELIMITED) this.reader.skip(this.reader.uint32());
    else this.number(scalar);
  }

  private text(length: number): void {
    const start = this.reader.pos;
    this.reader.skip(length);
    if (this.unusualTextValues > 0 && !isPrintableAscii(this.bytes, start, start + length))
      this.count(this.unusualTextValues);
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

const isDigit = (byte = 0): boolean => byte >= 0x30 && byte <= 0x39;

function isPrintableAscii(bytes: Uint8Array, start: number, end: number): boolean {
  for (let offset = start; offset < end; offset++) {
    const byte = bytes[offset] ?? 0;
    if (byte < 0x20 || byte > 0x7e) return false;
  }
  return true;
}

// On the wire, each entry of a map is a message with the key as field 1 and the value as field 2.
function nestedLayoutOf(field: FieldLayout): Layout | undefined {
  if (!(field instanceof MapField))
    return field.resolvedType instanceof Type ? field.resolvedType : undefined;
  const { name, keyType, type, resolvedType } = field;
  const key = { name, type: keyType, resolvedType: null, repeated: false, isMapKey: true } as const;
  const value = { name, type, resolvedType, repeated: false };
  return { fieldsById: { 1: key, 2: value }, fieldsArray: [key, value] };
}
