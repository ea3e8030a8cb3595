// Serves a node's migration calls to itself without gRPC. The home node is usually also the source or the
// target, and a call through TLS and HTTP/2 costs the agent about 2 ms, partly while the tree is frozen. The
// messages still pass the same encoding, validation and authorization as those of any other node.
import { status, type ServiceError } from '@grpc/grpc-js';
import { packageDefinition, type PeerHandlers } from '../../../proto';
import { decodeMessage } from './gate';
import { enqueueFairly } from './fair-queue';
import type { CallError } from './handlers';
import type { UnaryCallback } from './peer-client';

// The handlers of these calls use nothing of the gRPC call but the request.
const METHODS = [
  'Describe',
  'ExpectDump',
  'Dump',
  'CheckFiles',
  'Discard',
  'Prepare',
  'AwaitPaused',
  'Resume',
] as const;
const QUEUE_KEY = 'own calls';

/** A unary method in the form that a grpc-js client offers. `deadline` is a Unix time in milliseconds. */
export type OwnCall = (
  request: object,
  options: { readonly deadline: number },
  done: UnaryCallback<unknown>,
) => void;

type Respond = (error: CallError | null, reply?: unknown) => void;
type Handler = (call: { readonly request: object }, respond: Respond) => void;

/**
 * Returns the calls that bypass gRPC, by method name.
 *
 * @param whyDenied returns why this node may not make a call, or undefined if the call is allowed
 */
export function createOwnCalls(
  handlers: PeerHandlers,
  whyDenied: (method: string, request: object) => string | undefined,
): ReadonlyMap<string, OwnCall> {
  const serve = (method: (typeof METHODS)[number], sent: object, respond: Respond): void =>
    transmit(method, 'request', sent, respond, (request) => {
      const reason = whyDenied(method, request);
      if (reason !== undefined)
        return respond({ code: status.PERMISSION_DENIED, details: `${method}: ${reason}` });
      (handlers[method] as unknown as Handler)({ request }, (error, reply) =>
        error === null
          ? transmit(method, 'response', reply, respond, (received) => respond(null, received))
          : respond(error),
      );
    });
  return new Map(
    METHODS.map((method) => [
      method,
      (request, { deadline }, done) => {
        const respond = withDeadline(deadline, done);
        enqueueFairly(QUEUE_KEY, () => serve(method, request, respond));
      },
    ]),
  );
}

// Passes `receive` the message as another node would receive it, or calls `fail`. Never throws.
function transmit(
  method: string,
  direction: 'request' | 'response',
  message: unknown,
  fail: (error: CallError) => void,
  receive: (message: object) => void,
): void {
  try {
    const bytes = packageDefinition['krg.Peer']?.[method]?.[`${direction}Serialize`](message);
    const decoded = decodeMessage(`/krg.Peer/${method}`, direction, bytes ?? Buffer.alloc(0), 'node');
    if ('message' in decoded) receive(decoded.message as object);
    else fail({ code: status.INVALID_ARGUMENT, details: `${method}: ${decoded.problem}` });
  } catch (error) {
    fail({ code: status.INTERNAL, details: String(error) });
  }
}

// Returns a callback that calls `done` once: with the outcome, or with an error at the deadline.
function withDeadline(deadline: number, done: UnaryCallback<unknown>): Respond {
  let isPending = true;
  const respond: Respond = (error, reply) => {
    clearTimeout(timer);
    if (isPending) done(error as ServiceError | null, reply);
    isPending = false;
  };
  const expire = (): void => respond({ code: status.DEADLINE_EXCEEDED, details: 'deadline exceeded' });
  const timer = setTimeout(expire, deadline - Date.now());
  return respond;
}
