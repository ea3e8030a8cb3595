// The registers of a thread in CRIU's core image (core.proto, core-x86.proto): reads the few that make up a
// system call, and replaces them.
import type { Registers } from './syscall-restart';
import { changeEntries, changeField, changeImage, fieldsOf, withFields } from './image-format';

const THREAD_INFO = 2; // of core_entry
const GENERAL_REGISTERS = 2; // of thread_info_x86

/** Field numbers of user_x86_regs_entry. */
const FIELDS: Readonly<Record<keyof Registers, number>> = {
  r10: 8,
  ax: 11,
  dx: 13,
  si: 14,
  di: 15,
  origAx: 16,
  ip: 17,
};
const NAMES = Object.entries(FIELDS) as [keyof Registers, number][];

/** What is to stand in a thread's registers instead; undefined when they are right. */
type RegisterPatch = (registers: Registers) => Partial<Registers> | undefined;

/** Changes the registers of one thread in a dump; `tid` as CRIU saw it. Without its image nothing happens. */
export function rewriteRegisters(directory: string, tid: number, change: RegisterPatch): void {
  changeImage(directory, `core-${tid}.img`, (image) => withRegisters(image, change));
}

/** The same on the bytes of the image; the same buffer when nothing changes. */
export function withRegisters(image: Buffer, change: RegisterPatch): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, THREAD_INFO, (info) =>
      changeField(info, GENERAL_REGISTERS, (entry) => changeRegisters(entry, change)),
    ),
  );
}

function changeRegisters(entry: Buffer, change: RegisterPatch): Buffer {
  const values = new Map(fieldsOf(entry).map((field) => [field.number, field.value]));
  const registers = Object.fromEntries(
    NAMES.map(([name, number]) => [name, values.get(number) ?? 0n]),
  ) as unknown as Registers;
  const changes = Object.entries(change(registers) ?? {}) as [keyof Registers, bigint][];
  return changes.length === 0
    ? entry
    : withFields(entry, new Map(changes.map(([name, value]) => [FIELDS[name], value])));
}
