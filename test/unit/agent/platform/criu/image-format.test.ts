// Reading protobuf fields of images by their numbers.
import { Writer } from 'protobufjs/minimal';
import { bytesIn, fieldsOf, numberIn, withFields } from '../../../../../agent/platform/criu/image-format';

// Numbers of every length a varint can have, each followed by a field that must be found again.
test.each([0, 127, 2 ** 31, 2 ** 32 - 1, 2 ** 35, 2 ** 42, 2 ** 49, 2 ** 52])(
  'a message with the number %d is read field by field',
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

test('a negative number, which takes ten bytes, does not hide what follows', () => {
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
