// Guards the calls that another node makes on behalf of a user, the *actor*. The handlers check permissions
// by UID, so the UID must denote the same user here as on the user's own node.
import { status, type handleUnaryCall } from '@grpc/grpc-js';
import type { Actor__Output, PeerHandlers } from '../../../proto';
import { failure, formatRefusal, refusal, withContext, type Refusal } from '../../../proto/errors';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { AgentContext } from '../../context';
import { whyNotListed } from '../../platform/linux/account-names';
import { UNKNOWN_USER_NAME } from '../../platform/linux/user-names';
import { userNameOf, whyOtherUser } from '../../platform/linux/visiting-users';
import { findMappedUid, isMappedId } from '../../platform/linux/mapped-users';

interface ActorRequest {
  actor?: Actor__Output | null;
  readonly targets?: readonly unknown[];
}

type Handler = handleUnaryCall<ActorRequest | undefined, object>;

/**
 * Wraps every handler, so that a request with an actor is refused if the actor is another user here. A mapped
 * user acts with the local IDs instead, except in the call that asks whether the UIDs are interchangeable.
 */
export function guardActors(
  handlers: PeerHandlers,
  agent: Pick<AgentContext, 'config' | 'peers'>,
): PeerHandlers {
  const guard =
    (method: string, handle: Handler): Handler =>
    (call, respond) => {
      const { request } = call; // undefined for a streaming call
      const { uid = 0, userName = '' } = request?.actor ?? {};
      if (request === undefined || uid === 0) return handle(call, respond);
      const refuse = (reason: Refusal): void =>
        respond(
          null,
          refusalReply(request, withContext(`${agent.peers.self.name} refuses the request`, reason)),
        );
      // The gate counts a handler as running until the handler responds, even for a canceled call.
      const proceed = (): void =>
        call.cancelled ? respond({ code: status.CANCELLED }) : handle(call, respond);
      if (isMappedId(uid)) return refuse(refusal('id-reserved', { id: uid }));
      const proceedAsMapped = (reason: Refusal): void => {
        const mappedUid = method === 'CheckActor' ? undefined : findMappedUid(agent.config, uid, userName);
        if (mappedUid === undefined) return refuse(reason);
        request.actor = { pid: 0, ...request.actor, uid: mappedUid, gid: mappedUid };
        proceed();
      };
      whyActorRefused(agent.config, uid, userName)
        .then((reason) => (reason === undefined ? proceed() : proceedAsMapped(reason)))
        .catch((error: unknown) => refuse(failure(`cannot handle a request of user ${uid}`, error)));
    };
  const guarded = Object.entries(handlers).map(([method, handle]) => [
    method,
    guard(method, handle as Handler),
  ]);
  return Object.fromEntries(guarded) as PeerHandlers;
}

// A UID with neither a local account nor a visitor matches every name, although a container may use the UID.
async function whyActorRefused(
  config: AgentContext['config'],
  uid: number,
  name: string,
): Promise<Refusal | undefined> {
  const reason = await whyOtherUser(config, uid, name);
  return (
    reason ??
    ((await userNameOf(config, uid)) === UNKNOWN_USER_NAME ? whyNotListed(config, uid, 'guests') : undefined)
  );
}

// Each reply type has one of these fields. Serialization drops the others.
function refusalReply({ targets = [] }: ActorRequest, reason: Refusal): object {
  const message = formatRefusal(reason);
  return { refusal: toRefusalMessage(reason), cantmove: message, results: targets.map(() => ({ message })) };
}
