// The gRPC interceptor that limits the open calls of each local user, over all connections.
// Partly received requests and unread responses consume the agent's memory.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';

/** High enough for a tool that waits for a hundred processes with one call each. */
export const MAX_OPEN_CALLS = 128;

/** These calls can wait for weeks and have tiny responses, so they count only until the request has ended. */
export const LONG_POLL_METHOD = /\/AwaitExit$/;

type Call = Parameters<ServerInterceptor>[1];

const counts = new Map<number, number>();

/**
 * Creates the interceptor, for use in a server's `interceptors` option.
 *
 * @param userOf returns the caller's UID; 0 (root) and undefined are exempt from the limit
 */
export function limitOpenCalls(userOf: (call: Call) => number | undefined): ServerInterceptor {
  return ({ path }, call) => {
    const uid = userOf(call) ?? 0;
    if (uid === 0) return new ServerInterceptingCall(call);
    let isCounted = false;
    const release = (): void => {
      if (isCounted) counts.set(uid, (counts.get(uid) ?? 0) - 1);
      if (counts.get(uid) === 0) counts.delete(uid);
      isCounted = false;
    };
    // grpc-js calls onCancel however a call ends, but only if the call has received its metadata.
    const listener = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, pass) => {
        const count = counts.get(uid) ?? 0;
        if (count >= MAX_OPEN_CALLS)
          return call.sendStatus({
            code: status.RESOURCE_EXHAUSTED,
            details: `user ${uid} has reached the limit of ${MAX_OPEN_CALLS} concurrent calls`,
          });
        isCounted = true;
        counts.set(uid, count + 1);
        pass(metadata);
      })
      .withOnReceiveHalfClose((pass) => {
        if (LONG_POLL_METHOD.test(path)) release();
        pass();
      })
      .withOnCancel(release)
      .build();
    const responder = new ResponderBuilder().withStart((next) => next(listener));
    return new ServerInterceptingCall(call, responder.build());
  };
}
