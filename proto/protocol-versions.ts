// The versions of krg's two protocols: between agents, and between an agent and its helpers. krg 0.1.0 stated
// neither version, and counts as version 1 of both. See docs/admin/operations.md.

/**
 * The version of the calls and data connections by which nodes exchange work. Raise the version with any change that
 * a node of the previous release would misunderstand.
 */
export const NODE_PROTOCOL = 2;

/**
 * The version of the frames between the agent and the helpers that outlive it (native/control.proto), and of the
 * records that describe those helpers. Raise the version whenever `NODE_PROTOCOL` rises, because a remote process
 * needs the same protocol on both of its nodes.
 */
export const HELPER_PROTOCOL = 2;

/** The Peer calls that work between any two versions: membership, queries and administration. */
const VERSION_NEUTRAL_CALLS: ReadonlySet<string> = new Set([
  ...['Gossip', 'Roster', 'Renew', 'TakeAuthority', 'Diagnose', 'Inventory', 'Watch', 'Log', 'History'],
  ...['ListProcesses', 'ProcView', 'ProcFile', 'ResolveThreads', 'FinishedJobs', 'Jobs', 'Why', 'Progress'],
  ...['CheckActor', 'Control', 'AwaitExit', 'Capabilities', 'Migrate', 'Destinations', 'Checkpoint'],
  ...['SetBalance', 'Scheduler', 'Drain', 'Power'],
]);

/**
 * Returns the HTTP/2 path of a call. The path of a call that exchanges work contains `NODE_PROTOCOL`, so a node with
 * another version does not know the call, even if that node checks no version. The guards of a server rely on
 * the service being the first part of the path, and the method the last.
 *
 * @param service the full name, such as krg.Peer
 */
export function callPath(service: string, method: string): string {
  const isVersioned =
    service === 'krg.TaskHost' || (service === 'krg.Peer' && !VERSION_NEUTRAL_CALLS.has(method));
  return `/${service}/${isVersioned ? `v${NODE_PROTOCOL}/` : ''}${method}`;
}

/** Removes the protocol version from the path of a call. */
export function unversionedPath(path: string): string {
  return path.replace(/\/v\d+\//, '/');
}

/**
 * Returns whether a node's facts show another protocol. An agent of krg 0.1.0 reports 0, and also clears the field
 * in the facts that it passes on.
 */
export function hasOtherProtocol(facts: {
  readonly protocol: number;
  readonly agentVersion: string;
}): boolean {
  return facts.protocol === 0 ? facts.agentVersion === '0.1.0' : facts.protocol !== NODE_PROTOCOL;
}
