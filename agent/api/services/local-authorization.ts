// Authorization for the Local gRPC service, which the command-line tools on this node call. Lists the calls
// that only root may make: in general those that manage nodes rather than processes.
import { status, type handleUnaryCall } from '@grpc/grpc-js';
import type { LocalHandlers, RefusedCall } from '../../../proto';
import { refuseCall, type MethodsOf } from '../../cluster/rpc/handlers';
import type { Access } from '../../platform/linux/proc/confinement';

type LocalMethods = MethodsOf<LocalHandlers>;

/**
 * A string restricts the whole call to root and is the error message. A function decides per request.
 * Undefined allows every user.
 */
type RootOnlyRule<Method> =
  | string
  | undefined
  | (Method extends handleUnaryCall<infer Request, infer _Reply>
      ? (request: Request) => string | undefined
      : never);

/**
 * The rule for every call. Permissions for calls about a process are checked later, on the node that performs
 * the call (agent/platform/native/may-signal.ts).
 */
const ROOT_ONLY: { readonly [Name in keyof LocalMethods]: RootOnlyRule<LocalMethods[Name]> } = {
  ListProcesses: undefined,
  Nodes: undefined,
  Jobs: undefined,
  KeepFiles: undefined,
  Attach: undefined,
  Inventories: undefined,
  Log: undefined,
  FinishedJobs: undefined,
  Why: undefined,
  Watch: undefined,
  Destinations: undefined,
  Progress: undefined,
  History: undefined,
  Config: undefined,
  Migrate: undefined,
  Capabilities: undefined,
  Control: undefined,
  AwaitExit: undefined,
  Balance: 'only root may switch automatic migration on or off',
  Scheduler: ({ settings }) => (settings.length > 0 ? 'only root may change scheduler settings' : undefined),
  Drain: 'only root may drain a node',
  Reclaim: undefined, // agent/scheduling/workstation/workstation.ts admits only the node's owners
  CreateToken: 'only root may add nodes',
  ListTokens: 'only root may list join tokens',
  RevokeToken: 'only root may revoke a token',
  PendingJoins: 'only root may add nodes',
  Remove: 'only root may remove a node',
  Authority: ({ action }) => (action === '' ? undefined : 'only root may manage the certificate authority'),
  Address: ({ action }) => (action === '' ? undefined : 'only root may change the addresses of nodes'),
  Power: 'only root may power off or reboot nodes',
  Netboot: 'only root may manage network boot',
  Checkpoint: ({ directory }) =>
    directory === '' ? undefined : 'only root may specify a checkpoint directory',
  Checkpoints: ({ directory }) =>
    directory === '' ? undefined : 'only root may specify a checkpoint directory',
  RemoveCheckpoints: ({ directory }) =>
    directory === '' ? undefined : 'only root may specify a checkpoint directory',
  Restart: ({ directory }) => (directory === '' ? undefined : 'only root may specify a checkpoint directory'),
};

/** The calls that change nothing, unless their request is one that only root may make. */
const QUERIES: Partial<Record<string, Access>> = {
  ListProcesses: 'list',
  Nodes: 'list',
  Jobs: 'list',
  Inventories: 'list',
  Log: 'list',
  FinishedJobs: 'inspect',
  Why: 'list',
  Watch: 'list',
  Progress: 'list',
  History: 'list',
  Config: 'list',
  Scheduler: 'list',
  Authority: 'list',
  Address: 'list',
  Checkpoints: 'inspect',
  AwaitExit: 'inspect',
  Destinations: 'inspect',
} satisfies Partial<Record<keyof LocalMethods, Access>>;

/** Returns the access that a call on the local socket needs. Any call that is not a known query needs control. */
export function accessNeededFor(method: string, request: unknown): Access {
  const access = QUERIES[method];
  if (access === undefined) return 'control';
  const rule = ROOT_ONLY[method as keyof LocalMethods] as ((request: unknown) => unknown) | undefined;
  return rule?.(request) === undefined ? access : 'control';
}

// `guardRootOnly` wraps streaming calls under this type too. Those calls have neither a request nor a
// callback, so their rules cannot be functions.
type Handler = handleUnaryCall<never, never>;

/** Lists the calls that a user may never make, whatever the request, with the reason for each. */
export function refusedCalls(uid: number): RefusedCall[] {
  return Object.entries(ROOT_ONLY).flatMap(([call, rule]) =>
    uid !== 0 && typeof rule === 'string' ? [{ call, message: rule }] : [],
  );
}

/** Wraps the handlers for one user, so that root-only calls fail with PERMISSION_DENIED and the reason. */
export function guardRootOnly(handlers: LocalHandlers, uid: number): LocalHandlers {
  if (uid === 0) return handlers;
  const guarded = Object.entries(ROOT_ONLY).map(([method, rule]): [string, Handler] => [
    method,
    (call, callback) => {
      const denialReason = typeof rule === 'function' ? rule(call.request) : rule;
      const handler =
        denialReason === undefined
          ? handlers[method]
          : refuseCall({ code: status.PERMISSION_DENIED, details: denialReason });
      (handler as Handler)(call, callback);
    },
  ]);
  return Object.fromEntries(guarded) as unknown as LocalHandlers;
}
