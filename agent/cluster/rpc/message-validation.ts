// Looks at every message that a server of the agent is sent before anybody reads it: nonsense, and what its
// sender may not say, is refused here, so that a call added later is guarded as well.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { validateMessage, requestTypes } from '../../../proto/validate';
import { ConnectionCounter, MAX_CONNECTIONS_PER_USER } from '../../platform/native/peer-credentials';
import { UNTRUSTED_NODE_RULES } from './untrusted-authorization';
import { memberOf, type MemberKind, type NamedMember, type Owner } from './member-names';
import { withOwnerIdentity } from './peer-authorization';

/**
 * Why the node in the certificate (0: none), which is of this kind, may not say this; undefined: it may. What the
 * agent of a user says is in his name.
 */
export type Authorizer = (
  method: string,
  message: object,
  caller: number,
  kind: MemberKind,
) => string | undefined;

/** For the option `interceptors` of a server of this service. `self`: a host believes its own agent. */
export function guardMessages(
  service: 'Peer' | 'TaskHost' | 'Local' | 'Tasks' | 'Join',
  authorize: Authorizer = () => undefined,
  self = 0,
): ServerInterceptor {
  const types = requestTypes(service);
  const openCalls = new Map(Object.keys(types).map((method) => [method, new ConnectionCounter()]));
  return ({ path }, call) => {
    // of another service on the same port, which has its own
    if (!path.startsWith(`/krg.${service}/`)) return new ServerInterceptingCall(call);
    const method = path.slice(path.lastIndexOf('/') + 1);
    const { id = 0, ...named }: Partial<NamedMember> =
      memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN) ?? {};
    const kind = id === self ? {} : named;
    const { owner, isUntrusted }: MemberKind = kind;
    const isForbiddenMethod = isUntrusted === true && UNTRUSTED_NODE_RULES[method] === undefined;
    const checkAuthorization = (message: object): CallRejection | undefined => {
      const reason = authorize(method, message, id, kind);
      return reason === undefined
        ? undefined
        : { code: status.PERMISSION_DENIED, details: `${method}: ${reason}` };
    };
    const listener = new ServerListenerBuilder().withOnReceiveMessage((received: object, pass) => {
      const message = owner === undefined ? received : withOwnerIdentity(owner, received);
      const validationError = validateMessage(types[method] ?? '', message);
      const refusal =
        validationError === undefined
          ? checkAuthorization(message)
          : { code: status.INVALID_ARGUMENT, details: `${method}: ${validationError}` };
      if (refusal === undefined) pass(message);
      else call.sendStatus(refusal);
    });
    const responder = new ResponderBuilder().withStart((next) => {
      // before anything begins, as a stream does without a message
      const earlyRefusal = owner === undefined && !isForbiddenMethod ? undefined : checkAuthorization({});
      const refusal = earlyRefusal ?? (owner && admitRootlessCall(openCalls.get(method), owner, listener));
      if (refusal === undefined) next(listener.build());
      else call.sendStatus(refusal);
    });
    return new ServerInterceptingCall(call, responder.build());
  };
}

interface CallRejection {
  readonly code: status;
  readonly details: string;
}

// By way of his agents a user has as many calls of a kind open at a time as he may have connections on a
// machine: some wait for weeks.
function admitRootlessCall(
  openCalls: ConnectionCounter | undefined,
  owner: Owner,
  listener: ServerListenerBuilder,
): CallRejection | undefined {
  const isOverLimit = openCalls?.acquire(owner) !== 'accept';
  if (isOverLimit) openCalls?.release(owner);
  else listener.withOnCancel(() => openCalls.release(owner)); // called at the end of each call, however it comes
  return isOverLimit
    ? {
        code: status.RESOURCE_EXHAUSTED,
        details: `user ${owner.uid} has reached the limit of ${MAX_CONNECTIONS_PER_USER} concurrent calls of this method`,
      }
    : undefined;
}
