// Which instructions a unit may rely on. A program asks for those of the CPU when it begins, and so does code when it is
// mapped: so what has come to another CPU and done neither since relies on no more than before. Pure.
import type { GuestRecord } from '../../platform/daemon/record-store';
import { isLauncher } from '../../../scheduler/load/program-lifetimes';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcMap } from '../../platform/linux/proc/proc';

const PF_FORKNOEXEC = 0x40; // PF_FORKNOEXEC: it has executed nothing since it was made, by fork or by CRIU
const PAGE_BYTES = 4096;
const MAX_PAGES = 2 ** 18; // with the first page it fills the 53 bits of a number

/** Where code from files is mapped, each place as a number. */
export function encodeCodeMappings(maps: readonly ProcMap[]): number[] {
  const mappings = maps
    .filter(({ perms, inode }) => inode > 0 && perms.includes('x'))
    .map(({ procPath: mapPath }) => {
      const [start = 0, end = 0] = mapPath
        .slice(mapPath.lastIndexOf('/') + 1)
        .split('-')
        .map((address) => Number.parseInt(address, 16) / PAGE_BYTES);
      return start * MAX_PAGES + ((end - start) % MAX_PAGES);
    });
  return [...new Set(mappings)].sort((item, other) => item - other);
}

/** `own`: the instructions of this node; `arrived`: how it came here, if it did. */
export function requiredCpuFeatures(
  {
    processes,
    code,
  }: { readonly processes: readonly Pick<NodeProcess, 'stat'>[]; readonly code: readonly number[] },
  arrivalRecord: Pick<GuestRecord, 'cpuFeatures' | 'codeAddresses'> | undefined,
  localFeatures: readonly string[],
): string[] {
  if (arrivalRecord?.cpuFeatures === undefined) return [...localFeatures];
  const knownMappings = new Set(arrivalRecord.codeAddresses);
  const isUnchanged =
    processes.every(({ stat }) => (stat.flags & PF_FORKNOEXEC) !== 0) &&
    code.every((mapping) => knownMappings.has(mapping));
  return isUnchanged
    ? [...arrivalRecord.cpuFeatures]
    : [...new Set([...arrivalRecord.cpuFeatures, ...localFeatures])];
}

/** Whether a unit begins programs, which rely on the CPU where it is then. */
export function spawnsPrograms([root, ...descendants]: readonly Pick<NodeProcess, 'stat'>[]): boolean {
  return (
    isLauncher(root?.stat.comm ?? '') || descendants.some(({ stat }) => (stat.flags & PF_FORKNOEXEC) === 0)
  );
}

/**
 * The nodes but `self` from which what has begun there could not come home. Who has not told its instructions is none,
 * and with a home that has not nobody is.
 */
export function findOneWayNodes(
  home: number,
  nodes: readonly { readonly id: number }[],
  self: number,
  featuresOf: (node: number) => readonly string[],
): number[] {
  const homeFeatures = new Set(featuresOf(home));
  if (homeFeatures.size === 0) return [];
  return nodes
    .map(({ id }) => id)
    .filter((id) => id !== self && featuresOf(id).some((feature) => !homeFeatures.has(feature)));
}
