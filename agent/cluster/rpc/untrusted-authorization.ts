// What a host may ask of others (member-names.ts): to look, and what is about programs that it was sent. Whoever
// sits at it may be root there and have its agent say anything.
import { homeNode } from '../../../proto/pid';
import { PRIVATE_FILES, VIEW_FILES } from '../../platform/linux/proc/view-files';

/** What a message of a host names. */
export interface UntrustedRequest {
  readonly pid?: number;
  readonly tree?: { readonly pid: number } | null;
  readonly purpose?: string;
  readonly target?: string | number;
  readonly kinds?: readonly string[];
  readonly name?: string;
  readonly settings?: readonly object[];
}

/** `isThere`: whether a program of this home runs on that host, by the record of this home. */
type Rule = (request: UntrustedRequest, runsOnCaller: boolean) => boolean;

const always: Rule = () => true;
const onlyForItsGuests: Rule = (_, runsOnCaller) => runsOnCaller;
// What else there is of a process its user alone may read, and it is the host that says who does.
const PUBLIC_PROC_FILES: ReadonlySet<string> = new Set([
  'threads',
  'machine',
  ...VIEW_FILES.filter((name) => !PRIVATE_FILES.includes(name)),
]);

/** Every call that is not here is refused. */
export const UNTRUSTED_NODE_RULES: Readonly<Record<string, Rule>> = {
  // that it lives, how loaded it is, and who belongs to the cluster
  Gossip: always,
  Roster: always,
  Renew: always,
  // to look
  ListProcesses: always,
  Log: always,
  Watch: always,
  History: always,
  Inventory: always,
  Why: always,
  Locate: always,
  ResolveThreads: always,
  ProcView: ({ kinds = [] }) => kinds.every((kind) => PUBLIC_PROC_FILES.has(kind)),
  ProcFile: ({ name = '' }) => PUBLIC_PROC_FILES.has(name),
  Scheduler: ({ settings = [] }) => settings.length === 0,
  // that it has room for programs; which ones is not its to say
  Steal: always,
  // what it was sent: its memory both ways, its locks and connections, and that it goes home
  Transfer: always,
  FinishTransfer: always,
  CheckSourcePages: always,
  FileLocks: always, // of a room whose name nobody else knows
  CreateSavepoint: always, // of a transfer whose token nobody else knows
  TransferLocks: onlyForItsGuests,
  TransferSockets: onlyForItsGuests,
  Reserve: ({ purpose }, runsOnCaller) => runsOnCaller && purpose === 'move',
  Migrate: ({ pid = 0, target }, runsOnCaller) =>
    runsOnCaller && (target === 'home' || target === String(homeNode(pid))),
};

/**
 * Why a host may not say this; undefined: it may, if another machine may. `runsOn`: on which node a program of
 * this home runs.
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
