// Limits the JavaScript heap that decoded requests occupy while their calls last. The agent dies at a heap of
// 512 MiB (agent/platform/config/node-flags.ts), and a request of 2 MiB can decode to 15 MiB. Each caller has a
// share, and callers of one kind have a common pool, so that many callers together cannot fill the heap either.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { http2StreamOf } from './grpc-framing';

const VALUE_BYTES = 24; // a reference, and a boxed number or the header of a string
const OBJECT_BYTES = 64;
const BUFFER_BYTES = 200; // the contents are outside the heap

/** A request up to this size needs no share, because the limits on open calls bound the sum. */
export const SMALL_REQUEST_BYTES = 8 << 10;

/** Returns an upper estimate of the heap that a decoded message occupies, in bytes. */
export function estimateHeapBytes(value: unknown): number {
  if (typeof value === 'string') return VALUE_BYTES + 2 * value.length;
  if (typeof value !== 'object' || value === null) return VALUE_BYTES;
  if (ArrayBuffer.isView(value)) return BUFFER_BYTES;
  const parts: readonly unknown[] = Array.isArray(value)
    ? value
    : [...Object.keys(value), ...(Object.values(value) as unknown[])];
  return parts.reduce<number>((sum, part) => sum + estimateHeapBytes(part), OBJECT_BYTES);
}

const FIELD_WIRE_BYTES = 4; // a tag, and a length or a small number

// Estimates the size of a message's encoding, in which a shared string is repeated.
function estimateWireBytes(value: unknown): number {
  if (typeof value === 'string') return FIELD_WIRE_BYTES + Buffer.byteLength(value);
  if (typeof value !== 'object' || value === null) return FIELD_WIRE_BYTES;
  if (ArrayBuffer.isView(value)) return FIELD_WIRE_BYTES + value.byteLength;
  const parts: readonly unknown[] = Array.isArray(value) ? value : Object.values(value);
  return parts.reduce<number>((sum, part) => sum + estimateWireBytes(part), FIELD_WIRE_BYTES);
}

export interface HeapLimits {
  /** The limit for all callers of the pool together. */
  readonly totalBytes: number;
  readonly perCallerBytes: number;
  /** The memory that a caller gets even if other callers have exhausted the pool. */
  readonly guaranteedBytes: number;
}

/** The memory of one kind of caller. */
export class HeapPool {
  private totalBytes = 0;
  private readonly bytesByCaller = new Map<string, number>();
  /** Each of these functions is called whenever memory is returned. */
  readonly waiters = new Set<() => void>();

  constructor(private readonly limits: HeapLimits) {}

  /** Adds to a caller's share, or returns false if a limit forbids that. A caller's first request may be larger. */
  tryTake(caller: string, bytes: number): boolean {
    const { totalBytes, perCallerBytes, guaranteedBytes } = this.limits;
    const before = this.bytesByCaller.get(caller) ?? 0;
    if (before > 0 && before + bytes > perCallerBytes) return false;
    if (before + bytes > guaranteedBytes && this.totalBytes + bytes > totalBytes) return false;
    this.add(caller, bytes);
    return true;
  }

  /** Returns memory from `tryTake`. */
  release(caller: string, bytes: number): void {
    if (bytes === 0) return;
    this.add(caller, -bytes);
    for (const waiter of this.waiters) waiter();
  }

  private add(caller: string, bytes: number): void {
    const sum = (this.bytesByCaller.get(caller) ?? 0) + bytes;
    this.totalBytes += bytes;
    if (sum === 0) this.bytesByCaller.delete(caller);
    else this.bytesByCaller.set(caller, sum);
  }
}

export const LOCAL_USER_LIMITS: HeapLimits = {
  totalBytes: 96 << 20,
  perCallerBytes: 32 << 20,
  guaranteedBytes: 256 << 10,
};
const LOCAL_USERS = new HeapPool(LOCAL_USER_LIMITS);
// A serialized reply lies outside the heap, and stays until the user has read it.
const LOCAL_REPLIES = new HeapPool({
  totalBytes: 256 << 20,
  perCallerBytes: 64 << 20,
  guaranteedBytes: 1 << 20,
});

const ENDED_STREAM_GRACE_MS = 5000; // lets the status reach the socket

/**
 * Creates the interceptor that charges a local user for the largest request of each call, and for a unary call's reply,
 * until the call's stream has closed. A streaming handler limits its own queue.
 * call-account.ts charges the callers on other machines.
 *
 * @param uid 0 (root) is exempt
 */
export function limitLocalCalls(uid: number): ServerInterceptor {
  return ({ responseStream }, call) => {
    if (uid === 0) return new ServerInterceptingCall(call);
    const stream = http2StreamOf(call);
    let [heldBytes, replyBytes] = [0, 0];
    stream.once('close', () => {
      LOCAL_USERS.release(String(uid), heldBytes);
      LOCAL_REPLIES.release(String(uid), replyBytes);
    });
    const refuse = (): void =>
      call.sendStatus({
        code: status.RESOURCE_EXHAUSTED,
        details: `the open calls of user ${uid} occupy too much of the agent's memory; try again later`,
      });
    const listener = new ServerListenerBuilder().withOnReceiveMessage((message: unknown, pass) => {
      const bytes = estimateHeapBytes(message);
      if (stream.destroyed || bytes <= Math.max(heldBytes, SMALL_REQUEST_BYTES)) return pass(message);
      if (!LOCAL_USERS.tryTake(String(uid), bytes - heldBytes)) return refuse();
      heldBytes = bytes;
      pass(message);
    });
    // The call has ended, and counts against no limit any more, but its stream keeps the replies that are unread.
    if (responseStream)
      listener.withOnCancel(() => {
        if (!stream.destroyed) setTimeout(() => stream.destroy(), ENDED_STREAM_GRACE_MS).unref();
      });
    const responder = new ResponderBuilder().withStart((next) => next(listener.build()));
    if (!responseStream)
      responder.withSendMessage((reply: unknown, send) => {
        const bytes = stream.destroyed ? 0 : estimateWireBytes(reply);
        if (!LOCAL_REPLIES.tryTake(String(uid), bytes)) return refuse();
        replyBytes = bytes;
        send(reply);
      });
    return new ServerInterceptingCall(call, responder.build());
  };
}
