// Reads and edits the container format of CRIU's image files. The other image-*.ts modules build on this
// module. An image has a header, followed by entries. An entry is a 32-bit length and a protobuf message,
// sometimes followed by raw bytes. Fields are addressed by number, without a schema, and an edit preserves
// all other fields byte for byte.
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Reader, Writer } from 'protobufjs/minimal';

const HEADER_BYTES = 8; // two 32-bit magic numbers
const VARINT = 0;
const LENGTH_DELIMITED = 2;
const MAX_IMAGE_BYTES = 16 << 20; // the size limit of one message between nodes
// Limits the entries of an image and the fields of a message. Each costs the agent far more memory than the
// two bytes that suffice to encode it.
const MAX_ITEMS = 1 << 20;

// Limits the work on all images in one turn of the event loop, because a user's CRIU can write many images
// that are each within the limits above. The unit is the cost of decoding one field.
const MAX_WORK_PER_TURN = 4 << 20;
const WORK = { decodedField: 1, skippedField: 1 / 16, entry: 2, file: 64, byte: 1 / 256 } as const;

let workInTurn = 0;

function charge(work: number): void {
  if (workInTurn === 0) setImmediate(() => (workInTurn = 0));
  workInTurn += work;
  if (workInTurn > MAX_WORK_PER_TURN)
    throw new Error('the CRIU images have too many entries and fields to edit');
}

/**
 * Reads a metadata image, as opposed to an image with memory pages.
 *
 * @throws if the file exceeds `maxBytes`. The file may come from an untrusted writer, and the agent reads the
 *   whole file synchronously.
 */
export function readImage(file: string, maxBytes = MAX_IMAGE_BYTES): Buffer {
  const { size } = statSync(file);
  if (size > maxBytes) throw new Error(`${file} exceeds the size limit of ${maxBytes} bytes`);
  charge(WORK.file + size * WORK.byte);
  return readFileSync(file);
}

/** One field of a protobuf message. `raw` is the complete encoding, including the tag. */
export interface Field {
  readonly number: number;
  readonly value: bigint | Buffer | undefined;
  readonly raw: Buffer;
}

/**
 * Parses all fields of a message, in order. The value is undefined for wire types other than varint and
 * length-delimited.
 */
export function fieldsOf(message: Buffer): Field[] {
  const reader = Reader.create(message);
  const fields: Field[] = [];
  while (reader.pos < reader.len) {
    if (fields.length === MAX_ITEMS)
      throw new Error(`a CRIU image has an entry with more than ${MAX_ITEMS} fields`);
    charge(WORK.decodedField);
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

// Skips the other fields without decoding them. The images of a program with a thousand connections consist
// mostly of fields that krg does not need.
function valueIn(message: Buffer, fieldNumber: number): Field['value'] {
  const reader = Reader.create(message);
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === fieldNumber) return readValue(reader, tag & 7);
    charge(WORK.skippedField);
    reader.skipType(tag & 7);
  }
  return undefined;
}

// protobufjs's uint32() cannot be used here, because it loses its position on a varint of six to nine bytes.
function readVarint(reader: Reader): bigint {
  const { high, low } = reader.uint64();
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

/** Returns a varint field, or undefined if the field is absent. The result is exact only up to 53 bits. */
export function numberIn(message: Buffer, fieldNumber: number): number | undefined {
  const value = valueIn(message, fieldNumber);
  return typeof value === 'bigint' ? Number(value) : undefined;
}

/**
 * Returns a length-delimited field (bytes, a string or a nested message), or undefined if the field is
 * absent.
 */
export function bytesIn(message: Buffer, fieldNumber: number): Buffer | undefined {
  const value = valueIn(message, fieldNumber);
  return typeof value === 'object' ? value : undefined;
}

/**
 * Follows a path of field numbers through nested messages, and returns every length-delimited value at the
 * end of the path.
 */
export function messagesAt(message: Buffer, path: readonly number[]): Buffer[] {
  const [field, ...rest] = path;
  if (field === undefined) return [message];
  return fieldsOf(message).flatMap(({ number, value }) =>
    number === field && typeof value === 'object' ? messagesAt(value, rest) : [],
  );
}

type NewValue = number | bigint | Buffer | undefined;

/**
 * Returns a copy of the message with new values for the given field numbers. The value `undefined` removes a
 * field. Fields that the message lacks are not added.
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
 * Applies `change` to each nested message in field `number`. Returns the original buffer if nothing changed.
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

/**
 * Splits an image into its entries. `rawBytes` returns the number of raw bytes that follow a given message.
 */
export function entriesOf(
  image: Buffer,
  rawBytes: (message: Buffer) => number = () => 0,
): { message: Buffer; raw: Buffer }[] {
  const entries: { message: Buffer; raw: Buffer }[] = [];
  for (let at = HEADER_BYTES; at < image.length;) {
    if (entries.length === MAX_ITEMS) throw new Error(`a CRIU image has more than ${MAX_ITEMS} entries`);
    charge(WORK.entry);
    const end = at + 4 + image.readUInt32LE(at);
    const message = image.subarray(at + 4, end);
    at = end + rawBytes(message);
    entries.push({ message, raw: image.subarray(end, at) });
  }
  return entries;
}

/** Builds an image from the header of `image` and the given entries. */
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

/** Applies `change` to the message of each entry. Returns the original buffer if nothing changed. */
export function changeEntries(image: Buffer, change: (message: Buffer) => Buffer): Buffer {
  const entries = entriesOf(image);
  const changed = entries.map(({ message, raw }) => ({ message: change(message), raw }));
  return changed.every(({ message }, index) => message === entries[index]?.message)
    ? image
    : imageOf(image, changed);
}

/**
 * Rewrites one image file of a dump. Does nothing if the file does not exist or `change` returns the same
 * buffer.
 */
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
