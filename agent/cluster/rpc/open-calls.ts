// How many calls a user may have open at a time, over all his connections: a question that is still on its way
// and an answer that nobody reads take memory.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';

/** A tool that waits for a hundred processes asks a hundred questions at once. */
export const MAX_OPEN_CALLS = 128;

const LONG_POLL_METHOD = /\/AwaitExit$/; // for weeks, and is answered in a word: it counts until it was heard

type Call = Parameters<ServerInterceptor>[1];

const counts = new Map<number, number>();

/**
 * For the option `interceptors` of a server. `userOf`: whose call it is, -ID for a host; undefined, or root: nobody's who is
 * counted.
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
    const listener = new ServerListenerBuilder()
      .withOnReceiveMessage((message, pass) => {
        if (LONG_POLL_METHOD.test(path)) release();
        pass(message);
      })
      .withOnCancel(release) // called at the end of each call, however it comes
      .build();
    const responder = new ResponderBuilder().withStart((next) => {
      const count = counts.get(uid) ?? 0;
      if (count >= MAX_OPEN_CALLS)
        return call.sendStatus({
          code: status.RESOURCE_EXHAUSTED,
          details: `${uid < 0 ? `node ${-uid}` : `user ${uid}`} has reached the limit of ${MAX_OPEN_CALLS} concurrent calls`,
        });
      isCounted = true;
      counts.set(uid, count + 1);
      next(listener);
    });
    return new ServerInterceptingCall(call, responder.build());
  };
}
