// The calls of the Local service that only root may make: those about nodes, not about processes.
import { status, type handleUnaryCall } from '@grpc/grpc-js';
import type { LocalHandlers, RefusedCall } from '../../../proto';
import { refuseCall, type MethodsOf } from '../../cluster/rpc/handlers';

type LocalMethods = MethodsOf<LocalHandlers>;

/** Why only root may ask, for a whole call or by its request; undefined: anybody may. */
type RootOnlyRule<Method> =
  | string
  | undefined
  | (Method extends handleUnaryCall<infer Request, infer _Reply>
      ? (request: Request) => string | undefined
      : never);

/** Every call there is. Those about a process are judged by its home (native/may-signal.ts). */
const ROOT_ONLY: { readonly [Name in keyof LocalMethods]: RootOnlyRule<LocalMethods[Name]> } = {
  ListProcesses: undefined,
  Nodes: undefined,
  Jobs: undefined,
  Inventories: undefined,
  Log: undefined,
  Why: undefined,
  Watch: undefined,
  Destinations: undefined,
  History: undefined,
  Config: undefined,
  Migrate: undefined,
  Capabilities: undefined,
  Control: undefined,
  AwaitExit: undefined,
  Balance: 'only root may switch automatic migration on or off',
  Scheduler: ({ settings }) => (settings.length > 0 ? 'only root may change scheduler settings' : undefined),
  Drain: 'only root may drain a node',
  CreateToken: 'only root may add nodes',
  ListTokens: 'only root may list join tokens',
  RevokeToken: 'only root may revoke a token',
  PendingJoins: 'only root may add nodes',
  Remove: 'only root may remove a node',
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

// A stream is handled by the same function, without a request and a callback.
type Handler = handleUnaryCall<never, never>;

/** The calls that a caller with this uid may not make at all, and why. */
export function refusedCalls(uid: number): RefusedCall[] {
  return Object.entries(ROOT_ONLY).flatMap(([call, rule]) =>
    uid !== 0 && typeof rule === 'string' ? [{ call, message: rule }] : [],
  );
}

/** The handlers as a caller with this uid has them: what is for root alone fails with the reason. */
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
