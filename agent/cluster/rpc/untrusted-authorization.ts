// The allowlist of RPC methods for untrusted nodes, which run other nodes' processes as guests but must not
// control the cluster. Anyone with physical access to such a node may be root there and send arbitrary
// requests. The rules allow membership calls, read-only queries, requests for work, and calls about the
// node's own guests.
import { homeNode } from '../../../proto/pid';
import { PRIVATE_FILES, VIEW_FILES } from '../../platform/linux/proc/view-files';

/** The request fields that the rules inspect. */
export interface UntrustedRequest {
  readonly pid?: number;
  readonly tree?: { readonly pid: number } | null;
  readonly purpose?: string;
  readonly target?: string | number;
  readonly kinds?: readonly string[];
  readonly name?: string;
  readonly settings?: readonly object[];
}

/**
 * Returns whether a request is allowed. `runsOnCaller` is true if this node is the home of the named process
 * tree, and this node's own records show that the tree runs on the caller.
 */
type Rule = (request: UntrustedRequest, runsOnCaller: boolean) => boolean;

const always: Rule = () => true;
const onlyForItsGuests: Rule = (_, runsOnCaller) => runsOnCaller;
// The /proc files that an untrusted node may read. The other files are for a process's owner only, and an
// untrusted node could lie about which user is reading.
const PUBLIC_PROC_FILES: ReadonlySet<string> = new Set([
  'threads',
  'machine',
  ...VIEW_FILES.filter((name) => !PRIVATE_FILES.includes(name)),
]);

/** The rule for each allowed method. A method without a rule is denied. */
export const UNTRUSTED_NODE_RULES: Readonly<Record<string, Rule>> = {
  // Liveness, load reports and membership.
  Gossip: always,
  Roster: always,
  Renew: always,
  // Read-only queries.
  ListProcesses: always,
  Placements: always,
  Log: always,
  Watch: always,
  History: always,
  Inventory: always, // the replies to Inventory and Diagnose omit the accounts
  Diagnose: always,
  Why: always,
  Locate: always,
  ResolveThreads: always,
  ProcView: ({ kinds = [] }) => kinds.every((kind) => PUBLIC_PROC_FILES.has(kind)),
  ProcFile: ({ name = '' }) => PUBLIC_PROC_FILES.has(name),
  Scheduler: ({ settings = [] }) => settings.length === 0,
  // The node may report spare capacity, but cannot choose the processes to receive.
  Steal: always,
  // Calls for the node's guests: memory transfer in both directions, file locks, sockets, and migration back
  // home.
  Transfer: always,
  FinishTransfer: always,
  CheckSourcePages: always,
  FileLocks: always, // the handler answers only for the caller's own sandboxes
  CreateSavepoint: always, // requires the secret token of a transfer
  TransferLocks: onlyForItsGuests,
  TransferSockets: onlyForItsGuests,
  Reserve: ({ purpose }, runsOnCaller) => runsOnCaller && purpose === 'move',
  Migrate: ({ pid = 0, target }, runsOnCaller) =>
    runsOnCaller && (target === 'home' || target === String(homeNode(pid))),
};

/**
 * Returns the reason for denying an untrusted node's call, or undefined if the allowlist permits the call.
 * The role checks in peer-authorization.ts still apply afterward.
 *
 * @param remoteNodeOf returns the node that runs a remote tree whose home is this node
 */
export function untrustedDenialReason(
  method: string,
  request: UntrustedRequest,
  caller: number,
  remoteNodeOf: (pid: number) => number | undefined,
): string | undefined {
  const pid = request.tree?.pid ?? request.pid ?? 0;
  return UNTRUSTED_NODE_RULES[method]?.(request, remoteNodeOf(pid) === caller) === true
    ? undefined
    : `node ${caller} is untrusted and may not make this call`;
}
