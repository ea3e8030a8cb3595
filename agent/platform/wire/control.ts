// Encodes and decodes the control messages between the agent and krg's C programs. proto/native/control.proto
// defines the messages, and names the frame type that carries each message. Does no I/O.
import { Enum, Root, Type, type Field } from 'protobufjs/light';
import { DEFINITIONS, type Bits64, type Inputs, type Outputs } from '../../../proto/generated/control';
import { NameReader, NameWriter } from '../../../proto/name-codec';

export type * from '../../../proto/generated/control';

const root = Root.fromJSON(DEFINITIONS).resolveAll() as Root;
const FORMAT = { longs: Number, enums: String, arrays: true };
// The lowest value of each integer type, and the value after the highest.
const INTEGER_RANGES: Readonly<Record<string, readonly [number, number]>> = {
  uint32: [0, 2 ** 32],
  int32: [-(2 ** 31), 2 ** 31],
  sint32: [-(2 ** 31), 2 ** 31],
  uint64: [0, 2 ** 64],
  int64: [-(2 ** 63), 2 ** 63],
};

/**
 * Encodes a message as the payload of a frame.
 *
 * @throws if a required field is missing, a number does not fit its field, or a string contains NUL. Protobuf
 *   would turn such a number into another, possibly 0, and C would truncate such a string.
 */
export function encodeControl<Name extends keyof Inputs>(name: Name, message: Inputs[Name]): Buffer {
  const type = root.get(name) as Type;
  checkMessage(type, message);
  return type.encode(type.fromObject(message), new NameWriter()).finish() as Buffer;
}

// Counts tags, lengths and numbers, because a user's message of a few megabytes could otherwise become millions
// of objects.
class BoundedReader extends NameReader {
  constructor(
    payload: Buffer,
    private varintsLeft: number,
  ) {
    super(payload);
  }

  override tag(): number {
    return this.counted(super.tag());
  }

  override size(): number {
    return this.counted(super.size());
  }

  override uint32(): number {
    return this.counted(super.uint32());
  }

  // The inherited readers of packed lists bypass uint32() for small numbers.
  override uint32s(list: number[] = []): number[] {
    return this.packed(list, () => this.uint32());
  }

  override int32s(list: number[] = []): number[] {
    return this.packed(list, () => this.int32());
  }

  override bools(list: boolean[] = []): boolean[] {
    return this.packed(list, () => this.counted(this.bool()));
  }

  private packed<Value>(list: Value[], read: () => Value): Value[] {
    const end = this.size() + this.pos;
    while (this.pos < end) list.push(read());
    if (this.pos !== end) throw new Error('a number extends beyond its list');
    return list;
  }

  private counted<Value>(value: Value): Value {
    if (--this.varintsLeft < 0) throw new Error('the message has too many fields');
    return value;
  }
}

/**
 * Decodes a message. Throws if the payload is malformed, lacks a required field, or has too many fields.
 *
 * @param maxVarints the limit on tags, lengths and numbers; no message that fits in one frame reaches the default
 */
export function decodeControl<Name extends keyof Outputs>(
  name: Name,
  payload: Buffer,
  maxVarints = 1 << 20,
): Outputs[Name] {
  const type = root.get(name) as Type;
  return type.toObject(type.decode(new BoundedReader(payload, maxVarints)), FORMAT) as Outputs[Name];
}

/** Splits an unsigned 64-bit number into the halves of a Bits64 message. */
export function toBits64(value: bigint): Bits64 {
  return { low: Number(value & 0xffffffffn), high: Number(value >> 32n) };
}

function checkMessage(type: Type, message: object): void {
  for (const field of type.fieldsArray) {
    const value = (message as Record<string, unknown>)[field.name];
    if (value === undefined && !field.required) continue;
    for (const item of field.repeated ? (value as unknown[]) : [value]) {
      if (typeof item === 'string' && item.includes('\0'))
        throw new Error(`${type.name}.${field.name} contains a NUL byte`);
      if (!isValid(field, item))
        throw new Error(`cannot encode ${type.name}.${field.name}: the value is missing or invalid`);
      if (field.resolvedType instanceof Type) checkMessage(field.resolvedType, item as object);
    }
  }
}

function isValid({ type, resolvedType }: Field, value: unknown): boolean {
  const range = INTEGER_RANGES[type];
  if (range !== undefined)
    return Number.isInteger(value) && (value as number) >= range[0] && (value as number) < range[1];
  if (type === 'string') return typeof value === 'string';
  if (resolvedType instanceof Enum) return Object.hasOwn(resolvedType.values, value as string);
  return value !== undefined && value !== null;
}
