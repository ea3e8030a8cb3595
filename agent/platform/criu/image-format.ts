// Reads and edits the container format of CRIU's image files. The other image-*.ts modules build on this
// module. An image has a header, followed by entries. An entry is a 32-bit length and a protobuf message,
// sometimes followed by raw bytes. Fields are addressed by number, without a schema, and an edit preserves
// all other fields byte for byte.
import { closeSync, existsSync, openSync, readFileSync, readSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Reader, Writer } from 'protobufjs/minimal';
import { textOf } from '../../../proto/byte-text';

const HEADER_BYTES = 8; // two 32-bit magic numbers
const LENGTH_BYTES = 4; // before each entry
const VARINT = 0;
const LENGTH_DELIMITED = 2;
const START_GROUP = 3;
const MAX_VARINT_BYTES = 10;
const MAX_IMAGE_BYTES = 16 << 20; // the size limit of one message between nodes
// Limits the entries of an image and the fields of a message. The edits visit one item at a time.
const MAX_ITEMS = 1 << 20;
// Limits the items that are returned as a list. Each takes about 300 bytes of the heap, but only two to encode.
export const MAX_LISTED_ITEMS = 1 << 17;
const MAX_PATH_BYTES = 8192; // PATH_MAX, plus a margin for CRIU's suffixes
const PARTS_PER_BLOCK = 1024;

/**
 * Reads a metadata image, as opposed to an image with memory pages.
 *
 * @throws if the file exceeds `maxBytes`. The file may come from a user's CRIU, and the agent reads the
 *   whole file synchronously.
 */
export function readImage(file: string, maxBytes = MAX_IMAGE_BYTES): Buffer {
  const { size } = statSync(file);
  if (size > maxBytes) throw new Error(`${file} exceeds the size limit of ${maxBytes} bytes`);
  return readFileSync(file);
}

/** Reads only the first `maxBytes` of an image, which may end within an entry. */
export function readImageStart(file: string, maxBytes: number): Buffer {
  const [fd, start] = [openSync(file, 'r'), Buffer.alloc(maxBytes)];
  try {
    return start.subarray(0, readSync(fd, start));
  } finally {
    closeSync(fd);
  }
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
  return listOf(eachField(message), 'fields in one entry');
}

// Decoding a field costs much more than skipping it, and most edits happen during the downtime.
function* eachField(message: Buffer, isWanted = (_number: number) => true): Generator<Field> {
  const reader = Reader.create(message);
  for (let count = 0; reader.pos < reader.len; count++) {
    if (count === MAX_ITEMS) throw new Error(`a CRIU image has an entry with more than ${MAX_ITEMS} fields`);
    const from = reader.pos;
    const tag = reader.uint32();
    if (!isWanted(tag >>> 3)) {
      skipValue(reader, tag & 7);
      continue;
    }
    const value = readValue(reader, tag & 7);
    yield { number: tag >>> 3, value, raw: message.subarray(from, reader.pos) };
  }
}

function listOf<Item>(items: Iterable<Item>, name: string): Item[] {
  const list: Item[] = [];
  for (const item of items)
    if (list.push(item) > MAX_LISTED_ITEMS)
      throw new Error(`a CRIU image has more than ${MAX_LISTED_ITEMS} ${name}`);
  return list;
}

/** Builds a copy of a buffer in which some ranges are replaced, without keeping an object for each range. */
class Splicer {
  private readonly blocks: Buffer[] = [];
  private readonly parts: Buffer[] = [];
  private copiedBytes = 0;
  private addedBytes = 0;

  constructor(private readonly original: Buffer) {}

  /** Replaces `range`, a view of the original that follows all earlier ranges. */
  replace(range: Buffer, ...replacement: Buffer[]): void {
    this.addedBytes += replacement.reduce((sum, { length }) => sum + length, -range.length);
    if (this.addedBytes > MAX_IMAGE_BYTES) throw new Error('an edit makes a CRIU image too large');
    const from = range.byteOffset - this.original.byteOffset;
    this.parts.push(this.original.subarray(this.copiedBytes, from), ...replacement);
    this.copiedBytes = from + range.length;
    if (this.parts.length >= PARTS_PER_BLOCK) this.blocks.push(Buffer.concat(this.parts.splice(0)));
  }

  /** Returns the original buffer if nothing was replaced. */
  finish(): Buffer {
    if (this.copiedBytes === 0) return this.original;
    return Buffer.concat([...this.blocks, ...this.parts, this.original.subarray(this.copiedBytes)]);
  }
}

function readValue(reader: Reader, type: number): Field['value'] {
  if (type === VARINT) return readVarint(reader);
  if (type !== LENGTH_DELIMITED) return void skipValue(reader, type);
  const { buffer, byteOffset, length } = reader.bytes();
  return Buffer.from(buffer, byteOffset, length); // a view, because the work limit does not count copied bytes
}

// protobufjs scans a varint or a group of any length, but the work limit assumes a constant cost per field.
// CRIU writes no groups.
function skipValue(reader: Reader, type: number): void {
  if (type === START_GROUP) throw new Error('a CRIU image has a malformed field');
  const from = reader.pos;
  reader.skipType(type);
  if (type !== LENGTH_DELIMITED && reader.pos - from > MAX_VARINT_BYTES)
    throw new Error('a CRIU image has a malformed field');
}

// Skips the other fields without decoding them. The images of a program with a thousand connections consist
// mostly of fields that krg does not need.
function valueIn(message: Buffer, fieldNumber: number): Field['value'] {
  const reader = Reader.create(message);
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag >>> 3 === fieldNumber) return readValue(reader, tag & 7);
    skipValue(reader, tag & 7);
  }
  return undefined;
}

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
 * Returns a field that holds a file name, decoded as in byte-text.ts, or an empty string if the field is absent.
 *
 * @throws if the name is far longer than any path. Names end up in refusals, logs and records.
 */
export function pathIn(message: Buffer, fieldNumber: number): string {
  const bytes = bytesIn(message, fieldNumber) ?? Buffer.alloc(0);
  if (bytes.length > MAX_PATH_BYTES)
    throw new Error(`a CRIU image has a file name of more than ${MAX_PATH_BYTES} bytes`);
  return textOf(bytes);
}

/**
 * Follows a path of field numbers through nested messages, and returns every length-delimited value at the
 * end of the path.
 */
export function messagesAt(message: Buffer, path: readonly number[]): Buffer[] {
  return listOf(eachMessageAt(message, path), 'values in one list');
}

function* eachMessageAt(message: Buffer, [field, ...rest]: readonly number[]): Generator<Buffer> {
  if (field === undefined) yield message;
  else
    for (const { value } of eachField(message, (number) => number === field))
      if (typeof value === 'object') yield* eachMessageAt(value, rest);
}

type NewValue = number | bigint | Buffer | undefined;

/**
 * Returns the message with new values for the given field numbers. The value `undefined` removes a field.
 * Fields that the message lacks are not added. A number replaces every element of a repeated field. A buffer is
 * written only once, because a forged message could otherwise multiply its size by repeating an empty field.
 */
export function withFields(message: Buffer, changes: ReadonlyMap<number, NewValue>): Buffer {
  const result = new Splicer(message);
  const written: number[] = [];
  for (const { number, raw } of eachField(message, (found) => changes.has(found))) {
    const value = written.includes(number) ? undefined : changes.get(number);
    if (typeof value === 'object') written.push(number);
    result.replace(raw, encode(number, value));
  }
  return result.finish();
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
  const result = new Splicer(message);
  for (const field of eachField(message, (found) => found === number)) {
    if (typeof field.value !== 'object') continue;
    const after = change(field.value);
    if (after !== field.value) result.replace(field.raw, encode(number, after));
  }
  return result.finish();
}

interface Entry {
  readonly message: Buffer;
  /** The raw bytes that follow the message. */
  readonly raw: Buffer;
}

/**
 * Splits an image into its entries. `rawBytes` returns the number of raw bytes that follow a given message.
 */
export function entriesOf(image: Buffer, rawBytes?: (message: Buffer) => number): Entry[] {
  return listOf(eachEntry(image, rawBytes), 'entries');
}

/** Visits the entries like `entriesOf`, but accepts more entries, because none is kept. */
export function* eachEntry(image: Buffer, rawBytes: (message: Buffer) => number = () => 0): Generator<Entry> {
  for (let [at, count] = [HEADER_BYTES, 0]; at < image.length; count++) {
    if (count === MAX_ITEMS) throw new Error(`a CRIU image has more than ${MAX_ITEMS} entries`);
    const end = at + LENGTH_BYTES + image.readUInt32LE(at);
    const message = image.subarray(at + LENGTH_BYTES, end);
    at = end + rawBytes(message);
    yield { message, raw: image.subarray(end, at) };
  }
}

function lengthOf(message: Buffer): Buffer {
  const length = Buffer.allocUnsafe(LENGTH_BYTES);
  length.writeUInt32LE(message.length);
  return length;
}

/** Builds an image from the header of `image` and the given entries. */
export function imageOf(image: Buffer, entries: readonly Entry[]): Buffer {
  const parts = entries.flatMap(({ message, raw }) => [lengthOf(message), message, raw]);
  return Buffer.concat([image.subarray(0, HEADER_BYTES), ...parts]);
}

/** Applies `change` to the message of each entry. Returns the original buffer if nothing changed. */
export function changeEntries(image: Buffer, change: (message: Buffer) => Buffer): Buffer {
  const result = new Splicer(image);
  let at = HEADER_BYTES;
  for (const { message } of eachEntry(image)) {
    const [after, end] = [change(message), at + LENGTH_BYTES + message.length];
    if (after !== message) result.replace(image.subarray(at, end), lengthOf(after), after);
    at = end;
  }
  return result.finish();
}

/**
 * Rewrites one image file of a dump. Does nothing if the file does not exist or `change` returns the same
 * buffer.
 *
 * @throws if the file exceeds `maxBytes` before or after the change. A forged image can repeat a field that grows.
 */
export function changeImage(
  directory: string,
  name: string,
  change: (image: Buffer) => Buffer,
  maxBytes = MAX_IMAGE_BYTES,
): void {
  const file = join(directory, name);
  if (!existsSync(file)) return;
  const before = readImage(file, maxBytes);
  const after = change(before);
  if (after.length > maxBytes)
    throw new Error(`the edited ${file} exceeds the size limit of ${maxBytes} bytes`);
  if (after !== before) writeFileSync(file, after);
}
