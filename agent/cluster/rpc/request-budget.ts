// A per-user rate limit on the bytes of RPC requests, implemented as a token bucket. A decoded request takes
// several times its wire size in the agent's memory, and may stay there for seconds.
import { status, type UntypedHandleCall } from '@grpc/grpc-js';
import { KeyedTokenBuckets } from '../../platform/daemon/token-bucket';
import { refuseCall, type CallError, type ServiceBinding } from './handlers';

const BURST_BYTES = 4 << 20; // four requests of the maximum size
const REFILL_BYTES_PER_S = 1 << 20;

/** Replaces a request that was not deserialized because the user is over budget. */
class OverBudget {
  readonly error: CallError;

  constructor(uid: number) {
    this.error = {
      code: status.RESOURCE_EXHAUSTED,
      details: `user ${uid} has exceeded the request rate limit; try again later`,
    };
  }
}

type Handler = (call: { readonly request?: unknown }, callback?: (error: CallError) => void) => void;

export class RequestBudget {
  private readonly buckets = new KeyedTokenBuckets<number>({
    capacity: BURST_BYTES,
    refillPerMs: REFILL_BYTES_PER_S / 1000,
  });

  /**
   * Charges `bytes` to the user's budget, or returns false if the budget is insufficient. Root is exempt.
   * `nowMs` is a monotonic time.
   */
  trySpend(uid: number, bytes: number, nowMs: number): boolean {
    if (uid === 0) return true;
    if (bytes > this.buckets.balance(uid, nowMs)) return false;
    this.buckets.take(uid, bytes, nowMs);
    return true;
  }

  /**
   * Wraps a service so that requests are charged to the user's budget. Request streams are exempt, because
   * they have their own limits.
   */
  withRateLimit({ service, handlers }: ServiceBinding, uid: number): ServiceBinding {
    const methods = Object.entries(service).map(([name, method]) => {
      const requestDeserialize = (bytes: Buffer): unknown =>
        this.trySpend(uid, bytes.length, performance.now())
          ? (method.requestDeserialize(bytes) as unknown)
          : new OverBudget(uid);
      return [name, method.requestStream ? method : { ...method, requestDeserialize }];
    });
    return {
      service: Object.fromEntries(methods) as ServiceBinding['service'],
      handlers: Object.fromEntries(
        Object.entries(handlers).map(([name, handler]) => [name, rejectOverBudget(handler as Handler)]),
      ),
    };
  }
}

function rejectOverBudget(handle: Handler): UntypedHandleCall {
  return ((call, callback) =>
    call.request instanceof OverBudget
      ? (refuseCall(call.request.error) as Handler)(call, callback)
      : handle(call, callback)) satisfies Handler as UntypedHandleCall;
}
