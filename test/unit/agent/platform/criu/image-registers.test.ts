// Tests changing the registers in a CRIU core image.
import { Writer } from 'protobufjs/minimal';
import { imageOf } from '../../../../../agent/platform/criu/image-format';
import { withRegisters } from '../../../../../agent/platform/criu/image-registers';

const EINTR = (1n << 64n) - 4n;
const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);

function coreImage(ax: bigint, ip: bigint): Buffer {
  const registers = { 1: 15n, 11: ax, 16: 7n, 17: ip, 20: 1n << 47n };
  const core = Writer.create()
    .uint32(0x08)
    .uint32(1)
    .uint32(0x12)
    .fork()
    .uint32(0x08)
    .uint32(99)
    .uint32(0x12)
    .fork();
  for (const [number, value] of Object.entries(registers))
    core.uint32(Number(number) << 3).uint64(String(value));
  return imageOf(HEADER, [
    {
      message: Buffer.from(core.ldelim().ldelim().uint32(0x1a).string('task').finish()),
      raw: Buffer.alloc(0),
    },
  ]);
}

test('changes only the requested registers, and preserves all 64 bits', () => {
  const changed = withRegisters(coreImage(EINTR, 1n << 46n), (registers) =>
    registers.ax === EINTR && registers.origAx === 7n ? { ax: 7n, ip: registers.ip - 2n } : undefined,
  );
  expect(changed).toEqual(coreImage(7n, (1n << 46n) - 2n));
  expect(withRegisters(changed, () => ({ ax: EINTR, ip: 1n << 46n }))).toEqual(coreImage(EINTR, 1n << 46n));
  const unchanged = coreImage(0n, 5n);
  expect(withRegisters(unchanged, () => undefined)).toBe(unchanged);
});
