// Limits each local user's running unary handlers, by number and by the heap size of the requests. The limits on
// open calls (open-calls.ts and heap-shares.ts) end when the caller cancels or disconnects, but a handler then
// keeps running, for example behind the user's own slow checkpoint. gate.ts has a similar limit for untrusted nodes.
import { status, type UntypedHandleCall } from '@grpc/grpc-js';
import { toInternalError, type CallError, type ServiceBinding } from '../../cluster/rpc/handlers';
import { estimateHeapBytes, HeapPool, LOCAL_USER_LIMITS } from '../../cluster/rpc/heap-shares';
import { LONG_POLL_METHOD, MAX_OPEN_CALLS } from '../../cluster/rpc/open-calls';

/** Above the sum of a user's open calls and commands, so that only abandoned calls reach the limit. */
export const MAX_RUNNING_HANDLERS = 2 * MAX_OPEN_CALLS;

type Respond = (error: CallError | null, reply?: object) => void;
type Handler = (call: { readonly request: object }, respond: Respond) => void;

const requests = new HeapPool(LOCAL_USER_LIMITS);
const runningByUid = new Map<number, number>();

/**
 * Wraps a service so that a call fails with RESOURCE_EXHAUSTED while too many handlers run for user `uid`. Root is
 * exempt. Streams and long polls are exempt too, because canceling such a call ends the handler.
 */
export function limitRunningHandlers({ service, handlers }: ServiceBinding, uid: number): ServiceBinding {
  const limited = Object.entries(handlers).map(([name, handle]): [string, UntypedHandleCall] => {
    const { path = '', requestStream = true, responseStream = true } = service[name] ?? {};
    const isExempt = uid === 0 || requestStream || responseStream || LONG_POLL_METHOD.test(path);
    return [name, isExempt ? handle : (withLimit(handle as Handler, uid) as UntypedHandleCall)];
  });
  return { service, handlers: Object.fromEntries(limited) };
}

function withLimit(handle: Handler, uid: number): Handler {
  return (call, respond) => {
    const bytes = estimateHeapBytes(call.request);
    if ((runningByUid.get(uid) ?? 0) >= MAX_RUNNING_HANDLERS || !requests.tryTake(String(uid), bytes))
      return respond({
        code: status.RESOURCE_EXHAUSTED,
        details: `the agent is still working on too many earlier requests of user ${uid}; try again later`,
      });
    addRunning(uid, 1);
    let isRunning = true;
    const finish: Respond = (...result) => {
      if (!isRunning) return;
      isRunning = false;
      addRunning(uid, -1);
      requests.release(String(uid), bytes);
      respond(...result);
    };
    try {
      handle(call, finish);
    } catch (error) {
      finish(toInternalError(error));
    }
  };
}

function addRunning(uid: number, change: number): void {
  const count = (runningByUid.get(uid) ?? 0) + change;
  if (count === 0) runningByUid.delete(uid);
  else runningByUid.set(uid, count);
}
