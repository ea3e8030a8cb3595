// Tests reading and changing the protobuf fields of CRIU images by field number.
import { Writer } from 'protobufjs/minimal';
import { bytesIn, fieldsOf, numberIn, withFields } from '../../../../../agent/platform/criu/image-format';

// The numbers cover varints of different lengths. The parser must still find the fields after each varint.
test.each([0, 127, 2 ** 31, 2 ** 32 - 1, 2 ** 35, 2 ** 42, 2 ** 49, 2 ** 52])(
  'parses every field of a message that contains the number %d',
  (number) => {
    const message = Buffer.from(
      Writer.create()
        .uint32(1 << 3)
        .uint64(number)
        .uint32((2 << 3) | 1)
        .fixed64(7)
        .uint32((3 << 3) | 5)
        .fixed32(7)
        .uint32((4 << 3) | 2)
        .string('end')
        .finish(),
    );
    expect(fieldsOf(message).map((field) => field.number)).toEqual([1, 2, 3, 4]);
    expect(numberIn(message, 1)).toBe(number);
    expect(String(bytesIn(message, 4))).toBe('end');
    expect(numberIn(withFields(message, new Map([[1, 5]])), 1)).toBe(5);
    expect(withFields(message, new Map([[1, number]]))).toEqual(message);
  },
);

test('finds the field after a negative number, which takes ten bytes', () => {
  const message = Buffer.from(
    Writer.create()
      .uint32(7 << 3)
      .int32(-1)
      .uint32(1 << 3)
      .uint32(9)
      .finish(),
  );
  expect(numberIn(message, 1)).toBe(9);
});
