// The container format of CRIU's images: a header, then entries of a 32-bit length and a protobuf message
// each, some followed by raw bytes. Fields go by their numbers: a few are changed, the rest stays to the byte.
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Reader, Writer } from 'protobufjs/minimal';

const HEADER_BYTES = 8; // two magic numbers
const VARINT = 0;
const LENGTH_DELIMITED = 2;
const MAX_IMAGE_BYTES = 16 << 20; // as much as nodes tell each other in one message

/**
 * A file that says what a program is, not one with its memory. Throws for one that is too large: whoever has written it
 * may be anybody, and the agent reads it at once.
 */
export function readImage(file: string, maxBytes = MAX_IMAGE_BYTES): Buffer {
  if (statSync(file).size > maxBytes) throw new Error(`${file} exceeds the size limit of ${maxBytes} bytes`);
  return readFileSync(file);
}

/** One field of a message: its number, its value, and the bytes it stands in, tag included. */
export interface Field {
  readonly number: number;
  readonly value: bigint | Buffer | undefined;
  readonly raw: Buffer;
}

/** All fields of a message in their order; a value of another type than varint or bytes is left undefined. */
export function fieldsOf(message: Buffer): Field[] {
  const reader = Reader.create(message);
  const fields: Field[] = [];
  while (reader.pos < reader.len) {
    const from = reader.pos;
    const tag = reader.uint32();
    const value = readValue(reader, tag & 7);
    fields.push({ number: tag >>> 3, value, raw: message.subarray(from, reader.pos) });
  }
  return fields;
}

function readValue(reader: Reader, type: number): Field['value'] {
  if (type === VARINT) return readVarint(reader);
  if (type === LENGTH_DELIMITED) return Buffer.from(reader.bytes());
  reader.skipType(type);
  return undefined;
}

// Most of a program with a thousand connections is none of our business, and is passed over.
function valueIn(message: Buffer, fieldNumber: number): Field['value'] {
  const reader = Reader.create(message);
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === fieldNumber) return readValue(reader, tag & 7);
    reader.skipType(tag & 7);
  }
  return undefined;
}

// Not uint32(), which loses its place at a number of six to nine bytes.
function readVarint(reader: Reader): bigint {
  const { high, low } = reader.uint64();
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

/** A varint field of at most 53 bits. */
export function numberIn(message: Buffer, fieldNumber: number): number | undefined {
  const value = valueIn(message, fieldNumber);
  return typeof value === 'bigint' ? Number(value) : undefined;
}

export function bytesIn(message: Buffer, fieldNumber: number): Buffer | undefined {
  const value = valueIn(message, fieldNumber);
  return typeof value === 'object' ? value : undefined;
}

/** All byte fields that lie below a message at this path of field numbers. */
export function messagesAt(message: Buffer, path: readonly number[]): Buffer[] {
  const [field, ...rest] = path;
  if (field === undefined) return [message];
  return fieldsOf(message).flatMap(({ number, value }) =>
    number === field && typeof value === 'object' ? messagesAt(value, rest) : [],
  );
}

type NewValue = number | bigint | Buffer | undefined;

/**
 * The message with other values in some of its fields; `undefined` takes the field out. Fields that are
 * missing stay so.
 */
export function withFields(message: Buffer, changes: ReadonlyMap<number, NewValue>): Buffer {
  return Buffer.concat(
    fieldsOf(message).map((field) =>
      changes.has(field.number) ? encode(field.number, changes.get(field.number)) : field.raw,
    ),
  );
}

function encode(number: number, value: NewValue): Buffer {
  if (value === undefined) return Buffer.alloc(0);
  const writer = Writer.create();
  if (typeof value === 'object') writer.uint32((number << 3) | LENGTH_DELIMITED).bytes(value);
  else writer.uint32((number << 3) | VARINT).uint64(typeof value === 'bigint' ? String(value) : value);
  return Buffer.from(writer.finish());
}

/**
 * The message with what `change` makes of each message in its field `number`; the same buffer when that changes
 * nothing.
 */
export function changeField(message: Buffer, number: number, change: (inner: Buffer) => Buffer): Buffer {
  if (valueIn(message, number) === undefined) return message;
  const fields = fieldsOf(message);
  const changed = fields.map((field) => {
    const after =
      field.number === number && typeof field.value === 'object' ? change(field.value) : field.value;
    return after === field.value ? field.raw : encode(number, after);
  });
  return changed.every((raw, index) => raw === fields[index]?.raw) ? message : Buffer.concat(changed);
}

/** Messages of an image in their order, each with the `rawBytes(message)` bytes that stand behind it. */
export function entriesOf(
  image: Buffer,
  rawBytes: (message: Buffer) => number = () => 0,
): { message: Buffer; raw: Buffer }[] {
  const entries: { message: Buffer; raw: Buffer }[] = [];
  for (let at = HEADER_BYTES; at < image.length;) {
    const end = at + 4 + image.readUInt32LE(at);
    const message = image.subarray(at + 4, end);
    at = end + rawBytes(message);
    entries.push({ message, raw: image.subarray(end, at) });
  }
  return entries;
}

/** An image with the header of `image` and these entries. */
export function imageOf(
  image: Buffer,
  entries: readonly { readonly message: Buffer; readonly raw: Buffer }[],
): Buffer {
  const parts = entries.flatMap(({ message, raw }) => {
    const length = Buffer.alloc(4);
    length.writeUInt32LE(message.length);
    return [length, message, raw];
  });
  return Buffer.concat([image.subarray(0, HEADER_BYTES), ...parts]);
}

/** An image with what `change` makes of the message of each entry; the same buffer when that changes none. */
export function changeEntries(image: Buffer, change: (message: Buffer) => Buffer): Buffer {
  const entries = entriesOf(image);
  const changed = entries.map(({ message, raw }) => ({ message: change(message), raw }));
  return changed.every(({ message }, index) => message === entries[index]?.message)
    ? image
    : imageOf(image, changed);
}

/** Rewrites one image of a dump, if it is there and `change` returns another buffer. */
export function changeImage(
  directory: string,
  name: string,
  change: (image: Buffer) => Buffer,
  maxBytes?: number,
): void {
  const file = join(directory, name);
  if (!existsSync(file)) return;
  const before = readImage(file, maxBytes);
  const after = change(before);
  if (after !== before) writeFileSync(file, after);
}
