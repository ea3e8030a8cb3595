// Reads and replaces the system call registers of a thread in CRIU's core image (core.proto, core-x86.proto).
// The agent uses this module to make a restored thread resume an interrupted system call; see
// syscall-restart.ts.
import type { Registers } from './syscall-restart';
import { changeEntries, changeField, changeImage, fieldsOf, withFields } from './image-format';

const THREAD_INFO = 2; // field of core_entry
const GENERAL_REGISTERS = 2; // field of thread_info_x86

/** Field numbers of user_x86_regs_entry. */
const FIELDS: Readonly<Record<keyof Registers, number>> = {
  r11: 7,
  r10: 8,
  ax: 11,
  cx: 12,
  dx: 13,
  si: 14,
  di: 15,
  origAx: 16,
  ip: 17,
};
const NAMES = Object.entries(FIELDS) as [keyof Registers, number][];

/** Returns the registers to replace, or undefined to leave the thread unchanged. */
type RegisterPatch = (registers: Registers) => Partial<Registers> | undefined;

/**
 * Patches the registers of one thread in a dump. `tid` is the thread ID in CRIU's PID namespace. Does nothing
 * if the thread has no core image.
 */
export function rewriteRegisters(directory: string, tid: number, change: RegisterPatch): void {
  changeImage(directory, `core-${tid}.img`, (image) => withRegisters(image, change));
}

/** Returns a core image with its registers patched, or the original buffer if nothing changed. */
export function withRegisters(image: Buffer, change: RegisterPatch): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, THREAD_INFO, (info) =>
      changeField(info, GENERAL_REGISTERS, (entry) => changeRegisters(entry, change)),
    ),
  );
}

function changeRegisters(entry: Buffer, change: RegisterPatch): Buffer {
  const values = new Map(
    fieldsOf(entry).map(({ number, value }) => [number, typeof value === 'bigint' ? value : 0n]),
  );
  const registers = Object.fromEntries(
    NAMES.map(([name, number]) => [name, values.get(number) ?? 0n]),
  ) as unknown as Registers;
  const changes = Object.entries(change(registers) ?? {}) as [keyof Registers, bigint][];
  return changes.length === 0
    ? entry
    : withFields(entry, new Map(changes.map(([name, value]) => [FIELDS[name], value])));
}
