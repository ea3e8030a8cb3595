// Applies the check of local callers (agent/migration/trees/caller-check.ts) to the gRPC services of the local
// socket, before any other handler sees a call.
import { status, type UntypedHandleCall } from '@grpc/grpc-js';
import { formatRefusal } from '../../../proto/errors';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import { refuseCall, type CallError, type ServiceBinding } from '../../cluster/rpc/handlers';
import type { LocalCaller } from '../../platform/native/peer-credentials';
import { accessNeededFor } from './local-authorization';

type Handler = (
  call: { readonly request?: unknown; readonly cancelled: boolean },
  callback?: unknown,
) => void;

/** Wraps a service so that a call fails with PERMISSION_DENIED unless the caller has the necessary access. */
export function guardCaller({ service, handlers }: ServiceBinding, caller: LocalCaller): ServiceBinding {
  const guard =
    (method: string, handle: Handler): Handler =>
    (call, callback) => {
      const fail = (error: CallError): void =>
        void (call.cancelled || (refuseCall(error) as Handler)(call, callback));
      caller
        .whyDenied(accessNeededFor(method, call.request))
        .then((reason) => reason ?? caller.refreshUserName?.())
        .then(async (reason) => {
          await awaitUserTurn(caller.limitsUid);
          if (reason !== undefined) fail({ code: status.PERMISSION_DENIED, details: formatRefusal(reason) });
          else if (!call.cancelled) handle(call, callback);
        })
        .catch((error: unknown) => fail({ code: status.INTERNAL, details: String(error) }));
    };
  const guarded = Object.entries(handlers).map(([method, handle]): [string, UntypedHandleCall] => [
    method,
    guard(method, handle as Handler),
  ]);
  return { service, handlers: Object.fromEntries(guarded) };
}
