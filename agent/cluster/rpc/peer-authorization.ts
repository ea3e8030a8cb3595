// Which node may make which call to another one: the home alone says that a move is decided, the other end of
// a move alone sends or asks for memory. Anybody else could make two running copies of a program.
import type { Actor__Output, PeerHandlers } from '../../../proto';
import { homeNode, parseAlias } from '../../../proto/pid';
import type { MethodsOf } from './handlers';
import { untrustedDenialReason, type UntrustedRequest } from './untrusted-authorization';
import type { MemberKind, Owner } from './member-names';

type Method = keyof MethodsOf<PeerHandlers>;

/**
 * `home`: that of the unit; `source`, `target`: of the move that is under way; `itself`: who is named in
 * `from`.
 */
type CallerRole = 'any' | 'home' | 'source' | 'target' | 'sender';

/** Every call there is, and who may make it. */
export const ALLOWED_CALLERS: Readonly<Record<Method, CallerRole>> = {
  ListProcesses: 'any',
  ProcView: 'any',
  ProcFile: 'any',
  Log: 'any',
  Watch: 'any',
  History: 'any',
  Inventory: 'any',
  Scheduler: 'any',
  Why: 'any',
  ResolveThreads: 'any',
  Locate: 'any',
  FileLocks: 'any',
  TransferLocks: 'any', // it names locks that the home knows, and can let go of none
  TransferSockets: 'any', // where they go the home has decided before
  CreateSavepoint: 'any', // of a transfer whose token nobody else knows
  SandboxUsage: 'any',
  ExportFiles: 'any', // to where the program might be moved as well
  Migrate: 'any',
  Destinations: 'any',
  Checkpoint: 'any',
  Jobs: 'any',
  Capabilities: 'any',
  Control: 'any',
  AwaitExit: 'any',
  SetBalance: 'any',
  Drain: 'any',
  Power: 'any', // for a person, whom the node has judged
  Roster: 'any', // signed by the authority, whoever tells it
  Renew: 'any', // for the node in the certificate it shows, whatever it asks
  Gossip: 'any', // its hello names the node in the certificate, or nothing is heard (gossip/streams.ts)
  Describe: 'home',
  ExpectDump: 'home',
  Dump: 'home',
  Thaw: 'home',
  Discard: 'home',
  Prepare: 'home',
  CheckTarget: 'home',
  AwaitPaused: 'home',
  StillPaused: 'home',
  Resume: 'home',
  Abort: 'home',
  AwaitMemory: 'home',
  WriteCheckpoint: 'home',
  Terminate: 'home',
  Renice: 'home',
  SetLimits: 'home',
  Transfer: 'source',
  FinishTransfer: 'source',
  CheckSourcePages: 'target',
  Reserve: 'sender',
  Steal: 'sender',
};

/**
 * What an agent that hosts the tasks of one user may ask: to look, and what it does in his name. He could
 * have it say anything.
 */
export const ROOTLESS_METHODS: ReadonlySet<string> = new Set<Method>([
  'Gossip',
  'Roster',
  'Renew',
  'ListProcesses',
  'Log',
  'Watch',
  'History',
  'Inventory',
  'Why',
  'Migrate',
  'Destinations',
  'Control',
  'AwaitExit',
]);

const ALLOWED_CALLER_BY_METHOD: ReadonlyMap<string, CallerRole> = new Map(Object.entries(ALLOWED_CALLERS));

/** The moves that this node has part in. Undefined: it has none of that unit, and the call will say so. */
export interface MigrationEndpoints {
  /** Which node sends the memory of a unit that is expected here. */
  sourceOf(pid: number): number | undefined;
  /** Which node fetches the memory that is kept here of a unit that has left. */
  targetOf(pid: number): number | undefined;
  /** On which node a program of this home runs that is away. */
  remoteNodeOf(pid: number): number | undefined;
}

interface PeerRequestFields extends UntrustedRequest {
  readonly from?: number;
  readonly description?: { readonly tree?: { readonly pid: number } | null } | null;
}

/** A message as it is heard from the agent of a user: in his name, whatever it says. */
export function withOwnerIdentity<Message extends object>({ uid, gid }: Owner, message: Message): Message {
  const { start, actor } = message as { readonly start?: object | null; readonly actor?: object | null };
  const overrides = {
    ...(start === undefined || start === null ? {} : { start: { ...start, uid, gid, credentials: [] } }),
    ...(actor === undefined ? {} : { actor: { uid, gid, pid: 0 } }),
  };
  return { ...message, ...overrides };
}

/**
 * The part of `whyNotSaid` that is about members that are not believed about all users; among agents of one user
 * there is nothing else to guard. `hostOf`: as MoveEnds has it.
 */
export function memberKindDenialReason(
  method: string,
  request: UntrustedRequest,
  caller: number,
  { owner, isUntrusted }: MemberKind,
  remoteNodeOf: MigrationEndpoints['remoteNodeOf'] = () => undefined,
): string | undefined {
  if (isUntrusted === true) return untrustedDenialReason(method, request, caller, remoteNodeOf);
  return owner === undefined || ROOTLESS_METHODS.has(method)
    ? undefined
    : `node ${caller} is a rootless agent and may not make this call`;
}

/**
 * Why a node may not say this; undefined: it may. `caller` is the node in the certificate, 0 for none.
 */
export function callDenialReason(
  method: string,
  request: PeerRequestFields,
  caller: number,
  endpoints: MigrationEndpoints,
  kind: MemberKind,
): string | undefined {
  const requiredRole = ALLOWED_CALLER_BY_METHOD.get(method);
  if (caller === 0 || requiredRole === undefined)
    return 'the caller is not a cluster member, or the method is unknown';
  const kindDenial = memberKindDenialReason(method, request, caller, kind, (pid) =>
    endpoints.remoteNodeOf(pid),
  );
  if (kindDenial !== undefined) return kindDenial;
  if (requiredRole === 'any') return undefined;
  if (requiredRole === 'sender')
    return request.from === caller
      ? undefined
      : `node ${caller} may not call on behalf of node ${request.from ?? 0}`;
  const pid = treePidIn(request);
  const expectedCaller = {
    home: () => homeNode(pid) ?? 0,
    source: () => endpoints.sourceOf(pid),
    target: () => endpoints.targetOf(pid),
  }[requiredRole]();
  return expectedCaller === undefined || expectedCaller === caller
    ? undefined
    : `only the ${requiredRole} node of ${pid} may make this call, not node ${caller}`;
}

/**
 * The same of what TaskHost is asked: a task begins on the word of its home, which says whose rights it has.
 * `own`: whose tasks are hosted here, if not everybody's.
 */
export function taskDenialReason(
  { start }: { readonly start?: { readonly pid: number; readonly uid?: number } | null },
  caller: number,
  owner?: Owner,
  { isUntrusted }: MemberKind = {},
): string | undefined {
  if (caller === 0) return 'the caller is not a cluster member';
  if (isUntrusted === true) return `node ${caller} is untrusted and may not send tasks to other nodes`;
  if (start === undefined || start === null) return undefined;
  const home = homeNode(start.pid) ?? parseAlias(start.pid)?.node;
  if (home !== caller) return `only the home node of ${start.pid} may start it, not node ${caller}`;
  return foreignUserReason(start.uid, owner);
}

/**
 * Why a task of this user is not hosted where one user alone has his; undefined: it is. It would have his
 * rights there, and he could read and change it.
 */
export function foreignUserReason(uid: number | undefined, owner: Owner | undefined): string | undefined {
  return owner === undefined || uid === owner.uid
    ? undefined
    : `the rootless agent runs only tasks of user ${owner.uid}`;
}

/**
 * Whether something is done to the tasks of this agent's user in the name of `actor`; he and root of a
 * machine may. Without `own` all are his.
 */
export function isOwnerOrRoot(actor: Actor__Output | null, owner: Owner | undefined): boolean {
  return owner === undefined || (actor !== null && (actor.uid === 0 || actor.uid === owner.uid));
}

function treePidIn({ description, tree, pid = 0 }: PeerRequestFields): number {
  return description?.tree?.pid ?? tree?.pid ?? pid;
}
