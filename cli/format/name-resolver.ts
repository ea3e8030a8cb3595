// Names behind the numbers in messages. What has no name keeps its number, as in ps.
import type { NodeStatus__Output as NodeStatus } from '../../proto';

export interface NameResolver {
  nodeName(id: number): string;
  userName(uid: number): string;
}

/** A book of these nodes and of the users by their numbers, who are read when one is looked up. */
export function createNameResolver(
  nodes: readonly NodeStatus[],
  readUsers: () => ReadonlyMap<number, string>,
): NameResolver {
  const nodeNames = new Map(nodes.map((node) => [node.id, node.name]));
  let userNames: ReadonlyMap<number, string> | undefined;
  return {
    nodeName: (id) => nodeNames.get(id) || String(id),
    userName: (uid) => {
      userNames ??= readUsers();
      return userNames.get(uid) ?? String(uid);
    },
  };
}

/** The names in the text of a passwd file, by uid; the first of several names of one uid counts. */
export function parsePasswd(text: string): ReadonlyMap<number, string> {
  const names = new Map<number, string>();
  for (const line of text.split('\n')) {
    const [name, , uid] = line.split(':');
    if (name === undefined || name === '' || uid === undefined || !/^\d+$/.test(uid)) continue;
    if (!names.has(Number(uid))) names.set(Number(uid), name);
  }
  return names;
}
