// Authorization rules for calls between agents. Only a process tree's home node (the node where the tree
// started) may drive or commit the tree's migration, and only the other end of a migration may send or fetch
// memory. Without these rules, a third node could create two running copies of a program.
import type { Actor__Output, PeerHandlers } from '../../../proto';
import { homeNode, parseAlias } from '../../../proto/pid';
import type { MethodsOf } from './handlers';
import type { MemberKind, Owner } from './member-names';

type Method = keyof MethodsOf<PeerHandlers>;

/**
 * The role that a caller must have.
 * - `any`: any member.
 * - `home`: the home node of the process tree that the request names.
 * - `source`, `target`: that end of the tree's current migration.
 * - `sender`: the node that the request's `from` field names.
 */
type CallerRole = 'any' | 'home' | 'source' | 'target' | 'sender';

/** The required caller role for every method of the Peer service. */
export const ALLOWED_CALLERS: Readonly<Record<Method, CallerRole>> = {
  ListProcesses: 'any',
  ProcView: 'any',
  ProcFile: 'any',
  Log: 'any',
  FinishedJobs: 'any',
  Watch: 'any',
  History: 'any',
  Inventory: 'any',
  Diagnose: 'any', // connects back only to the caller
  Scheduler: 'any',
  Why: 'any',
  ResolveThreads: 'any',
  Locate: 'any',
  FileLocks: 'any',
  TransferLocks: 'any', // names only locks known to the home node, and cannot release any
  TransferSockets: 'any', // the home node has already chosen the destination
  CreateSavepoint: 'any', // requires the secret token of a checkpoint in progress
  JobUsage: 'any',
  ExchangeQueues: 'any',
  SandboxUsage: 'any',
  EndSandbox: 'any', // the handler accepts only the node that serves the sandbox
  ExportFiles: 'any', // only for a node to which the caller could also migrate the program
  FileBarrier: 'any', // changes nothing
  Migrate: 'any',
  Destinations: 'any',
  Progress: 'any',
  Checkpoint: 'any',
  Jobs: 'any',
  Capabilities: 'any',
  Control: 'any',
  CheckActor: 'any',
  AwaitExit: 'any',
  SetBalance: 'any',
  Drain: 'any',
  Power: 'any', // the calling node has already authorized the user
  Roster: 'any', // entries are signed, so the sender is irrelevant
  Renew: 'any', // always renews the caller's own certificate
  TakeAuthority: 'any', // the handler accepts only the node that runs the CA
  Gossip: 'any', // The hello must match the certificate (agent/cluster/gossip/streams.ts).
  Describe: 'home',
  ExpectDump: 'home',
  Dump: 'home',
  CheckFiles: 'home',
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
  ChangeAttributes: 'home',
  SetLimits: 'home',
  Transfer: 'source',
  FinishTransfer: 'source',
  CheckSourcePages: 'target',
  Reserve: 'sender',
  Steal: 'sender',
};

/**
 * The methods that a rootless agent may call: membership, read-only queries, and actions in its owner's name.
 * Other methods are denied, because the owner is an ordinary user who can make the agent send any message.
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
  'Diagnose',
  'Why',
  'Migrate',
  'Destinations',
  'Control',
  'AwaitExit',
]);

const ALLOWED_CALLER_BY_METHOD: ReadonlyMap<string, CallerRole> = new Map(Object.entries(ALLOWED_CALLERS));

/** The methods that a worker may not call: those of a home node, and those that change another node's state. */
export const WORKER_DENIED_METHODS: ReadonlySet<string> = new Set([
  ...ALLOWED_CALLER_BY_METHOD.keys().filter((method) => ALLOWED_CALLER_BY_METHOD.get(method) === 'home'),
  ...(['SetBalance', 'Drain', 'Power', 'TakeAuthority', 'ExchangeQueues'] satisfies Method[]),
]);

/** The methods that act on a process with the permissions of the request's actor. */
const ACTING_METHODS: ReadonlySet<string> = new Set<Method>([
  'Migrate',
  'Checkpoint',
  'Control',
  'Capabilities',
]);

/**
 * Looks up the nodes involved in this node's migrations. For an unknown tree, `sourceOf` and `targetOf`
 * return undefined; the call is then allowed, and the handler reports the error.
 */
export interface MigrationEndpoints {
  /** Returns the node that sends the memory of a tree that is migrating to this node. */
  sourceOf(pid: number): number | undefined;
  /** Returns the node that fetches the memory that this node still holds for a departed tree. */
  targetOf(pid: number): number | undefined;
  /** Returns the node that currently runs a remote tree whose home is this node. */
  remoteNodeOf(pid: number): number | undefined;
}

interface PeerRequestFields {
  readonly pid?: number;
  readonly tree?: { readonly pid: number } | null;
  readonly actor?: { readonly uid: number } | null;
  readonly settings?: readonly object[];
  readonly changes?: readonly object[];
  readonly from?: number;
  readonly description?: { readonly tree?: { readonly pid: number } | null } | null;
}

/**
 * Overwrites the user identity in a rootless agent's request with the agent's owner, whatever the request
 * claims.
 */
export function withOwnerIdentity<Message extends object>(owner: Owner, message: Message): Message {
  const { uid, gid, userName, groupName } = owner;
  const groupNames = groupName === '' ? {} : { [gid]: groupName };
  const { start, actor } = message as { readonly start?: object | null; readonly actor?: object | null };
  const overrides = {
    ...(start === undefined || start === null
      ? {}
      : { start: { ...start, uid, gid, userName, groupNames, credentials: Buffer.alloc(0), limits: null } }),
    ...(actor === undefined ? {} : { actor: { uid, gid, userName, pid: 0 } }),
  };
  return { ...message, ...overrides };
}

/**
 * The part of `callDenialReason` that restricts workers and rootless agents. A cluster of one user's
 * rootless agents needs no other check.
 *
 * @param remoteNodeOf returns the node that runs a remote tree whose home is this node
 * @returns the reason for denial, or undefined if the call is allowed
 */
export function memberKindDenialReason(
  method: string,
  request: PeerRequestFields,
  caller: number,
  { owner, isWorker }: MemberKind,
  remoteNodeOf: MigrationEndpoints['remoteNodeOf'] = () => undefined,
): string | undefined {
  if (isWorker === true && !isAllowedForWorker(method, request, remoteNodeOf(request.pid ?? 0) === caller))
    return `node ${caller} is a worker and may not make this call`;
  return owner === undefined || ROOTLESS_METHODS.has(method)
    ? undefined
    : `node ${caller} is a rootless agent and may not make this call`;
}

// A worker's agent acts as root only for its own guests, as when its scheduler sends them on.
function isAllowedForWorker(
  method: string,
  { actor, settings = [], changes }: PeerRequestFields,
  isItsGuest: boolean,
): boolean {
  const actsAsRoot = ACTING_METHODS.has(method) && actor?.uid === 0 && changes?.length !== 0;
  return !WORKER_DENIED_METHODS.has(method) && settings.length === 0 && (!actsAsRoot || isItsGuest);
}

/**
 * Authorizes a call to the Peer service.
 *
 * @param caller the node ID in the client certificate, or 0 if the certificate names no member
 * @returns the reason for denial, or undefined if the call is allowed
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
 * Authorizes a call to the TaskHost service, which runs migratable JavaScript tasks. Only a task's home node
 * may start the task, because the home node states the task's credentials.
 *
 * @param owner the owner of this agent, if this agent is rootless
 * @returns the reason for denial, or undefined if the call is allowed
 */
export function taskDenialReason(
  { start }: { readonly start?: ({ readonly pid: number } & NamedUser) | null },
  caller: number,
  owner?: Owner,
  { isWorker }: MemberKind = {},
): string | undefined {
  if (caller === 0) return 'the caller is not a cluster member';
  if (isWorker === true) return `node ${caller} is a worker and may not send tasks to other nodes`;
  if (start === undefined || start === null) return undefined;
  const home = homeNode(start.pid) ?? parseAlias(start.pid)?.node;
  if (home !== caller) return `only the home node of ${start.pid} may start it, not node ${caller}`;
  return foreignUserReason(start, owner);
}

/** A user's ID, with the name that the user's own node reports. */
interface NamedUser {
  readonly uid?: number;
  readonly userName?: string | undefined;
}

function isOwner({ uid, userName }: NamedUser, owner: Owner): boolean {
  return uid === owner.uid && userName === owner.userName;
}

/**
 * Returns a reason for denial if a task of `user` would run on another user's rootless agent. The task
 * would have the owner's privileges there, and the owner could read and modify the task.
 */
export function foreignUserReason(user: NamedUser, owner: Owner | undefined): string | undefined {
  return owner === undefined || isOwner(user, owner)
    ? undefined
    : `the rootless agent runs only tasks of user ${owner.uid} (${owner.userName})`;
}

/**
 * Returns a reason for denial if a task would go to a rootless agent with another primary group than the owner's, as
 * after `sudo -g`. The kernel does not let the owner trace such a task, but the agent could change the task's state.
 */
export function foreignGroupReason(
  { gid, groupNames }: { readonly gid: number; readonly groupNames: Readonly<Record<number, string>> },
  owner: Owner | undefined,
): string | undefined {
  return owner === undefined || gid === owner.gid || groupNames[gid] === owner.groupName
    ? undefined
    : `the rootless agent runs only tasks with its owner's primary group ${owner.gid}, and the task has group ${gid}`;
}

/**
 * Returns whether `actor` may control the tasks of this rootless agent, as only the owner and root on a
 * node may. Always true without `owner`, as in a cluster that belongs to a single user.
 */
export function isOwnerOrRoot(actor: Actor__Output | null, owner: Owner | undefined): boolean {
  return owner === undefined || (actor !== null && (actor.uid === 0 || isOwner(actor, owner)));
}

function treePidIn({ description, tree, pid = 0 }: PeerRequestFields): number {
  return description?.tree?.pid ?? tree?.pid ?? pid;
}
