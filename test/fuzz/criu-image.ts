// Shared code of the fuzz targets for CRIU's images: turns an input into an image.
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../agent/platform/criu/image-format';
import { ACCESS } from '../../agent/platform/criu/image-root-opened';
import type { FuzzInput, Mark } from './input';

/** The errors of protobufjs and of Buffer's methods. */
export const MALFORMED =
  /^RangeError.*(out of range|outside buffer)|^Error: (invalid (wire type|varint|tag|length|end group)|illegal tag|max|a CRIU image has)/;

/** A root-opened file that the process may only read. */
export const LOG = {
  path: '/log',
  use: 'read',
  access: ACCESS.read,
  dev: 1,
  uniqueId: '1',
  sizeBytes: 0,
};

// Builds a message without a schema. Each code has a field number and the kind of the field's value.
function readMessage(input: FuzzInput, mark: Mark, depth = 0): Buffer {
  const writer = Writer.create();
  for (let code; depth < 6 && (code = input.byte()) !== 0;) {
    const [field, kind] = [code % 32, code >> 5];
    mark(`${depth} ${field}`);
    if (kind < 3) writer.uint32(field << 3).uint64(input.number());
    else
      writer.uint32((field << 3) | 2).bytes(kind < 5 ? input.bytes() : readMessage(input, mark, depth + 1));
  }
  return Buffer.from(writer.finish());
}

/** Returns an image with well-formed entries, whose fields are arbitrary. */
export function buildImage(input: FuzzInput, mark: Mark): Buffer {
  const entries = input.list(() => ({ message: readMessage(input, mark), raw: Buffer.alloc(0) }));
  return imageOf(Buffer.alloc(8), entries);
}
