// Helpers for the handlers of all the agent's gRPC services: fair queuing, error isolation, and handlers that
// reject calls.
import type { EventEmitter } from 'node:events';
import {
  status,
  type handleUnaryCall,
  type sendUnaryData,
  type Server,
  type ServerUnaryCall,
  type ServiceDefinition,
  type UntypedHandleCall,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { enqueueFairly } from './fair-queue';
import { memberOf, type NamedMember } from './member-names';
import { maskCharacters } from '../../../proto/printable';

/** The handlers of a service, without the grpc-js index signature that would allow any method name. */
export type MethodsOf<Handlers> = {
  [
    Name in keyof Handlers as string extends Name ? never : number extends Name ? never : Name
  ]: Handlers[Name];
};

/** A gRPC service definition with its handlers, which may be specific to one caller. */
export interface ServiceBinding {
  readonly service: ServiceDefinition;
  readonly handlers: UntypedServiceImplementation;
}

/** A gRPC error status, which can fail both unary and streaming calls. */
export interface CallError {
  readonly code: status;
  readonly details: string;
}

type Call = EventEmitter & {
  readonly cancelled: boolean;
  readonly request: object;
  getPeer(): string;
};
type Handler = (call: Call, respond?: (error: CallError) => void) => void;
type RequestCheck = (request: object) => CallError | undefined;

const checkByRequest = new WeakMap<object, RequestCheck>();

/**
 * Has `check` run immediately before the handler of a single request, and fail the call instead if `check`
 * returns an error. A caller can delay its handler until a migration has changed the roles of the nodes, both
 * by keeping the call open and by filling its own fair queue.
 */
export function checkAgainBeforeHandler(request: object, check: RequestCheck): void {
  checkByRequest.set(request, check);
}

/**
 * Adds services to a server, and isolates calls from each other. Calls without a request stream start through
 * the fair queue, in which callers take turns. An exception in a handler, or in a later event listener of the
 * call, affects no other call.
 *
 * @param caller the fair queue key for all calls; defaults to each client's IP address
 */
export function addServices(server: Server, bindings: readonly ServiceBinding[], caller?: string): void {
  for (const binding of bindings) server.addService(binding.service, guardHandlers(binding, caller));
}

/** Wraps a service's handlers with the fair queuing and error isolation that `addServices` describes. */
export function guardHandlers(
  { service, handlers }: ServiceBinding,
  caller?: string,
): UntypedServiceImplementation {
  return Object.fromEntries(
    Object.entries(handlers).map(([name, handler]) => {
      const handle = catchEventErrors(handler as Handler);
      return [name, service[name]?.requestStream === true ? handle : withFairQueue(handle, caller)];
    }),
  );
}

const addressOf = (call: Pick<Call, 'getPeer'>): string => call.getPeer().replace(/:\d+$/, '');

function withFairQueue(handle: Handler, caller: string | undefined): Handler {
  return (call, respond) => {
    const callerKey = caller ?? addressOf(call);
    // Responses go through the queue too, because many responses can become ready together and `respond`
    // serializes each synchronously.
    const queuedRespond =
      respond &&
      ((...reply: Parameters<typeof respond>): void =>
        void enqueueFairly(callerKey, () => respond(...reply)));
    const start = (): void => {
      try {
        call.off('cancelled', dequeue);
        if (call.cancelled) return;
        const error = checkByRequest.get(call.request)?.(call.request);
        (error === undefined ? handle : (refuseCall(error) as Handler))(call, queuedRespond);
      } catch (error) {
        queuedRespond?.(toInternalError(error));
      }
    };
    const dequeue = enqueueFairly(callerKey, start);
    // The queue must not keep a canceled call in memory.
    call.on('cancelled', dequeue);
  };
}

function catchEventErrors(handle: Handler): Handler {
  return (call, respond) => {
    const emit = call.emit.bind(call);
    call.emit = (event: string, ...rest: unknown[]): boolean => {
      try {
        return emit(event, ...rest);
      } catch (error) {
        // Fail the call, unless the call has no error listener, which means that the call was canceled.
        return (
          event !== 'error' && call.listenerCount('error') > 0 && call.emit('error', toInternalError(error))
        );
      }
    };
    handle(call, respond);
  };
}

/** Converts an exception to a status. Replaces lone surrogates, for which grpc-js throws where nothing can catch. */
export function toInternalError(error: unknown): CallError {
  const details = error instanceof Error ? error.message : String(error);
  return { code: status.INTERNAL, details: maskCharacters(details, /\p{Cs}/gu) };
}

/** Adapts a function to a unary handler. An exception or rejection fails the call with `INTERNAL`. */
export function unary<Request, Reply>(
  handle: (request: Request) => Reply | Promise<Reply>,
): handleUnaryCall<Request, Reply> {
  return (call: ServerUnaryCall<Request, Reply>, callback: sendUnaryData<Reply>) => {
    const invoke = async (): Promise<Reply> => handle(call.request);
    invoke().then(
      (reply) => callback(null, reply),
      (error: unknown) => callback(toInternalError(error)),
    );
  };
}

/** Like `unary`, for a reply that depends on the member whose certificate the caller presented. */
export function unaryFrom<Request, Reply>(
  handle: (caller: NamedMember | undefined) => Reply | Promise<Reply>,
): handleUnaryCall<Request, Reply> {
  return (call, callback) => {
    const caller = memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN);
    unary<Request, Reply>(() => handle(caller))(call, callback);
  };
}

/** Returns a handler that fails every unary or streaming call with `error`. */
export function refuseCall(error: CallError): UntypedHandleCall {
  return (
    call: { emit: (event: 'error', error: CallError) => void },
    respond?: (error: CallError) => void,
  ): void => (respond === undefined ? call.emit('error', error) : respond(error));
}

/** Fails a streaming call that has already started. */
export function refuseStream(
  stream: { emit: (event: 'error', error: CallError) => void },
  error: CallError,
): void {
  stream.emit('error', error);
}

/** Returns handlers that fail every method of the service with `error`. */
export function refuseService(service: ServiceDefinition, error: CallError): UntypedServiceImplementation {
  return Object.fromEntries(Object.keys(service).map((method) => [method, refuseCall(error)]));
}

/** Returns the node ID in the caller's TLS certificate, or 0 if the certificate names no member. */
export function callerNodeId(call: Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'>): number {
  return memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN)?.id ?? 0;
}
