// Limits each local user's running unary handlers, by number and by the heap size of the requests. The limits on
// open calls (open-calls.ts and heap-shares.ts) end when the caller cancels or disconnects, but a handler then
// keeps running, for example behind the user's own slow checkpoint. gate.ts has a similar limit for untrusted nodes.
import type { EventEmitter } from 'node:events';
import { status, type UntypedHandleCall } from '@grpc/grpc-js';
import { toInternalError, type CallError, type ServiceBinding } from '../../cluster/rpc/handlers';
import { estimateHeapBytes, HeapPool, LOCAL_USER_LIMITS } from '../../cluster/rpc/heap-shares';
import { LONG_POLL_METHOD, MAX_OPEN_CALLS } from '../../cluster/rpc/open-calls';

/** Above the sum of a user's open calls and commands, so that only abandoned calls reach the limit. */
export const MAX_RUNNING_HANDLERS = 2 * MAX_OPEN_CALLS;
export const MAX_CANCELED_POLLS = 1024;

type Respond = (error: CallError | null, reply?: object) => void;
type Handler = (call: EventEmitter & { readonly request: object }, respond: Respond) => void;

const requests = new HeapPool(LOCAL_USER_LIMITS);
const runningByUid = new Map<number, number>();
const canceledPollsByUid = new Map<number, number>();

/**
 * Wraps a service so that a call fails with RESOURCE_EXHAUSTED while too many handlers run for user `uid`. Root is
 * exempt. Streams are exempt too, because canceling such a call ends the handler. A long poll counts only after its
 * cancellation, and only against other long polls.
 */
export function limitRunningHandlers({ service, handlers }: ServiceBinding, uid: number): ServiceBinding {
  const limited = Object.entries(handlers).map(([name, handle]): [string, UntypedHandleCall] => {
    const { path = '', requestStream = true, responseStream = true } = service[name] ?? {};
    if (uid === 0 || requestStream || responseStream) return [name, handle];
    const limit = LONG_POLL_METHOD.test(path) ? withLongPollLimit : withLimit;
    return [name, limit(handle as Handler, uid) as UntypedHandleCall];
  });
  return { service, handlers: Object.fromEntries(limited) };
}

function withLimit(handle: Handler, uid: number): Handler {
  return (call, respond) => {
    const bytes = estimateHeapBytes(call.request);
    if ((runningByUid.get(uid) ?? 0) >= MAX_RUNNING_HANDLERS || !requests.tryTake(String(uid), bytes))
      return respond(busyError(uid));
    addCount(runningByUid, uid, 1);
    let isRunning = true;
    const finish: Respond = (...result) => {
      if (!isRunning) return;
      isRunning = false;
      addCount(runningByUid, uid, -1);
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

// A canceled long poll normally ends at once, but can be waiting for the user's own stopped file server.
function withLongPollLimit(handle: Handler, uid: number): Handler {
  return (call, respond) => {
    if ((canceledPollsByUid.get(uid) ?? 0) >= MAX_CANCELED_POLLS) return respond(busyError(uid));
    let isCounted = false;
    const onCanceled = (): void => {
      isCounted = true;
      addCount(canceledPollsByUid, uid, 1);
    };
    call.once('cancelled', onCanceled);
    const finish: Respond = (...result) => {
      call.off('cancelled', onCanceled);
      if (isCounted) addCount(canceledPollsByUid, uid, -1);
      isCounted = false;
      respond(...result);
    };
    try {
      handle(call, finish);
    } catch (error) {
      finish(toInternalError(error));
    }
  };
}

function busyError(uid: number): CallError {
  return {
    code: status.RESOURCE_EXHAUSTED,
    details: `the agent is still working on too many earlier requests of user ${uid}; try again later`,
  };
}

function addCount(counts: Map<number, number>, uid: number, change: number): void {
  const count = (counts.get(uid) ?? 0) + change;
  if (count === 0) counts.delete(uid);
  else counts.set(uid, count);
}
