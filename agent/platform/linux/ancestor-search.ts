// Searches the ancestors of many processes in linear time. A user can put thousands of processes below a chain of
// thousands of ancestors, so a separate walk for each process could block the agent for minutes.
import type { NodeProcess, ProcessTable } from './process-table';

/** Returns the nearest matching ancestor of a process. Caches its results, so do not keep it across refreshes. */
export type AncestorSearch = (process: NodeProcess) => NodeProcess | undefined;

/**
 * @param matches is called at most once for each ancestor
 * @param isLinked returns false if the search must not continue from `child` to `parent`
 */
export function createAncestorSearch(
  table: Pick<ProcessTable, 'byOuterPid'>,
  matches: (ancestor: NodeProcess) => boolean,
  isLinked: (child: NodeProcess, parent: NodeProcess) => boolean = () => true,
): AncestorSearch {
  /** For each visited ancestor, the nearest match among that ancestor and its own ancestors. */
  const results = new Map<NodeProcess, NodeProcess | undefined>();
  const parentOf = (child: NodeProcess): NodeProcess | undefined => {
    const parent = table.byOuterPid(child.parentOuterPid);
    return parent !== undefined && isLinked(child, parent) ? parent : undefined;
  };
  return (process) => {
    const visited: NodeProcess[] = [];
    let ancestor = parentOf(process);
    for (; ancestor !== undefined && !results.has(ancestor); ancestor = parentOf(ancestor)) {
      const isMatch = matches(ancestor);
      results.set(ancestor, isMatch ? ancestor : undefined);
      if (isMatch) break;
      visited.push(ancestor);
    }
    const found = ancestor && results.get(ancestor);
    for (const passed of visited) results.set(passed, found);
    return found;
  };
}
