// Determines which CPU features a process tree may depend on, so that the tree migrates only to compatible
// nodes. A program detects CPU features when it starts, and a library does so when it is loaded. A tree that
// has done neither since arriving on this node therefore needs no more features than before. Pure functions.
import { NumberSet } from '../../../proto/number-set';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcMap } from '../../platform/linux/proc/proc';

// Kernel process flag: the process has not called execve since it was created by fork or by CRIU.
const PF_FORKNOEXEC = 0x40;
const PAGE_BYTES = 4096;
// A mapping is encoded as one number: 18 bits for the length in pages and 35 bits for the start page, which
// fills the 53 bits of a safe integer.
const MAX_PAGES = 2 ** 18;

/**
 * Encodes the address range of each executable file mapping as one number, and returns the sorted numbers.
 */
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
  // The program chooses its addresses, and could make them collide in a Set.
  return mappings.sort((item, other) => item - other).filter((item, index) => item !== mappings[index - 1]);
}

/**
 * Returns the CPU features that a target node must have to run the tree.
 *
 * @param arrivalRecord the tree's features and code mappings when it arrived, or undefined if the tree
 *   started here
 * @param localFeatures the features of this node's CPU
 */
export function requiredCpuFeatures(
  {
    processes,
    code,
  }: { readonly processes: readonly Pick<NodeProcess, 'stat'>[]; readonly code: readonly number[] },
  arrivalRecord: Pick<GuestRecord, 'cpuFeatures' | 'codeAddresses'> | undefined,
  localFeatures: readonly string[],
): string[] {
  if (arrivalRecord?.cpuFeatures === undefined) return [...localFeatures];
  const knownMappings = new NumberSet(arrivalRecord.codeAddresses ?? []);
  const isUnchanged =
    processes.every(({ stat }) => (stat.flags & PF_FORKNOEXEC) !== 0) &&
    code.every((mapping) => knownMappings.has(mapping));
  return isUnchanged
    ? [...arrivalRecord.cpuFeatures]
    : [...new Set([...arrivalRecord.cpuFeatures, ...localFeatures])];
}

/**
 * Returns whether a tree appears to execute new programs. Such programs come to depend on the CPU of the node
 * where they start.
 *
 * @param launchers the programs that start at home, such as `make`
 */
export function spawnsPrograms(
  [root, ...descendants]: readonly Pick<NodeProcess, 'stat'>[],
  launchers: readonly string[],
): boolean {
  return (
    launchers.includes(root?.stat.comm ?? '') ||
    descendants.some(({ stat }) => (stat.flags & PF_FORKNOEXEC) === 0)
  );
}

/**
 * Returns the nodes, other than `self`, that have CPU features that the home node lacks. A program that
 * started on such a node could not migrate home. Omits nodes that have not reported their features, and
 * returns no nodes if the home node has not reported.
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
