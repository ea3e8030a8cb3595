// Translates node IDs and UIDs to names for command output. An ID without a name is printed as a number, as
// in ps(1).
import type { NodeStatus__Output as NodeStatus } from '../../proto';

export interface NameResolver {
  nodeName(id: number): string;
  userName(uid: number): string;
}

/** Creates a resolver for the given nodes. `readUsers` is called once, at the first lookup of a user name. */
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

/**
 * Parses the contents of a passwd file into a map from UID to name. If a UID has several names, the first
 * name wins.
 */
export function parsePasswd(text: string): ReadonlyMap<number, string> {
  const names = new Map<number, string>();
  for (const line of text.split('\n')) {
    const [name, , uid] = line.split(':');
    if (name === undefined || name === '' || uid === undefined || !/^\d+$/.test(uid)) continue;
    if (!names.has(Number(uid))) names.set(Number(uid), name);
  }
  return names;
}
