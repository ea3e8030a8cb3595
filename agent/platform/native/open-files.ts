// Finds the descriptors that refer to the same open file description, using the helper krg-user-files.
import type { UserFiles } from './user-files';

/** A descriptor of a process. `outerPid` is the PID in the agent's namespace. */
export interface DescriptorRef {
  readonly outerPid: number;
  readonly fd: number;
}

/**
 * For each descriptor in each group, returns the index of the first descriptor in that group with the same
 * open file description.
 */
export function compareOpenFiles(
  files: UserFiles,
  groups: readonly (readonly DescriptorRef[])[],
): Promise<number[][]> {
  return files.compare(groups);
}
