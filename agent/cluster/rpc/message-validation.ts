// The gRPC interceptor that authorizes every request before the request reaches a handler. All of the agent's
// servers use the interceptor, so a newly added method is protected automatically. The interceptor also
// validates the requests of local users. Requests from other machines have passed the gate (gate.ts) already.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { validateMessage, requestTypes } from '../../../proto/validate';
import { checkAgainBeforeHandler, type CallError } from './handlers';
import { memberOf, type MemberKind, type NamedMember } from './member-names';
import { WORKER_DENIED_METHODS, withOwnerIdentity } from './peer-authorization';

/**
 * Returns the reason for denying a request, or undefined to allow the request. `caller` and `kind` come from
 * the client certificate; `caller` is 0 without a certificate. In a request from a rootless agent, the user
 * identity has already been replaced with the agent's owner.
 */
export type Authorizer = (
  method: string,
  message: object,
  caller: number,
  kind: MemberKind,
) => string | undefined;

/**
 * Creates the interceptor for one service, for use in a server's `interceptors` option.
 *
 * @param self this node's ID; a call from this node to itself always counts as a call from a full node
 */
export function guardMessages(
  service: 'Peer' | 'TaskHost' | 'Local' | 'Tasks',
  authorize: Authorizer = () => undefined,
  self = 0,
): ServerInterceptor {
  const types = requestTypes(service);
  const isLocal = service === 'Local' || service === 'Tasks';
  return ({ path }, call) => {
    // Other services on the same port have their own interceptors.
    if (!path.startsWith(`/krg.${service}/`)) return new ServerInterceptingCall(call);
    const method = path.slice(path.lastIndexOf('/') + 1);
    const { id = 0, ...named }: Partial<NamedMember> =
      memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN) ?? {};
    const kind = id === self ? {} : named;
    const { owner, isWorker }: MemberKind = kind;
    const isForbiddenMethod = isWorker === true && WORKER_DENIED_METHODS.has(method);
    const checkAuthorization = (message: object): CallError | undefined => {
      const reason = authorize(method, message, id, kind);
      return reason === undefined
        ? undefined
        : { code: status.PERMISSION_DENIED, details: `${method}: ${reason}` };
    };
    const listener = new ServerListenerBuilder().withOnReceiveMessage((received: object, pass) => {
      const message = owner === undefined ? received : withOwnerIdentity(owner, received);
      const validationError = isLocal ? validateMessage(types[method] ?? '', message) : undefined;
      const refusal =
        validationError === undefined
          ? checkAuthorization(message)
          : { code: status.INVALID_ARGUMENT, details: `${method}: ${validationError}` };
      if (refusal !== undefined) return call.sendStatus(refusal);
      checkAgainBeforeHandler(message, checkAuthorization);
      pass(message);
    });
    const responder = new ResponderBuilder().withStart((next) => {
      // Check rootless agents, and workers that call a forbidden method, when the call starts,
      // because a streaming handler runs before any message arrives.
      const refusal = owner === undefined && !isForbiddenMethod ? undefined : checkAuthorization({});
      if (refusal === undefined) next(listener.build());
      else call.sendStatus(refusal);
    });
    return new ServerInterceptingCall(call, responder.build());
  };
}
