// Handlers of gRPC calls, for every service the agent offers.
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

/** The handlers of a service without the index signature that grpc-js adds, which admits any name. */
export type MethodsOf<Handlers> = {
  [
    Name in keyof Handlers as string extends Name ? never : number extends Name ? never : Name
  ]: Handlers[Name];
};

/** A service as one caller is offered it. */
export interface ServiceBinding {
  readonly service: ServiceDefinition;
  readonly createPeerHandlers: UntypedServiceImplementation;
}

/** Why a call fails: what every kind of reply has room for. */
export interface CallError {
  readonly code: status;
  readonly details: string;
}

type Call = EventEmitter & { readonly cancelled: boolean; getPeer(): string };
type Handler = (call: Call, respond?: (error: CallError) => void) => void;

/**
 * Adds services to a server in such a way that no call harms another: those without a stream of requests begin
 * in turn (`caller`: whose they are, if not his whose address it is), and whatever a handler throws, at once
 * or at a later event of its call, fails that call alone.
 */
export function addServices(server: Server, bindings: readonly ServiceBinding[], caller?: string): void {
  for (const binding of bindings) server.addService(binding.service, guardHandlers(binding, caller));
}

/** The handlers of a service as `addServices` has them. */
export function guardHandlers(
  { service, createPeerHandlers }: ServiceBinding,
  caller?: string,
): UntypedServiceImplementation {
  return Object.fromEntries(
    Object.entries(createPeerHandlers).map(([name, handler]) => {
      const handle = catchEventErrors(handler as Handler);
      return [name, service[name]?.requestStream === true ? handle : withFairQueue(handle, caller)];
    }),
  );
}

function withFairQueue(handle: Handler, caller: string | undefined): Handler {
  return (call, respond) => {
    const callerKey = caller ?? call.getPeer().replace(/:\d+$/, '');
    // Answers take their turn as well: many may be ready at the same moment, and each is put into bytes here.
    const queuedRespond =
      respond &&
      ((...reply: Parameters<typeof respond>): void => enqueueFairly(callerKey, () => respond(...reply)));
    enqueueFairly(callerKey, () => {
      try {
        if (!call.cancelled) handle(call, queuedRespond);
      } catch (error) {
        queuedRespond?.(toInternalError(error));
      }
    });
  };
}

function catchEventErrors(handle: Handler): Handler {
  return (call, respond) => {
    const emit = call.emit.bind(call);
    call.emit = (event: string, ...rest: unknown[]): boolean => {
      try {
        return emit(event, ...rest);
      } catch (error) {
        // one that nobody listens to has been cancelled
        return (
          event !== 'error' && call.listenerCount('error') > 0 && call.emit('error', toInternalError(error))
        );
      }
    };
    handle(call, respond);
  };
}

function toInternalError(error: unknown): CallError {
  return { code: status.INTERNAL, details: error instanceof Error ? error.message : String(error) };
}

/** A unary handler from a function; what it throws is reported as a failed call, never lost. */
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

/** A handler, of a unary call or a stream, that fails whatever is asked. */
export function refuseCall(error: CallError): UntypedHandleCall {
  return (
    call: { emit: (event: 'error', error: CallError) => void },
    respond?: (error: CallError) => void,
  ): void => (respond === undefined ? call.emit('error', error) : respond(error));
}

/** Fails a stream that has begun. */
export function refuseStream(
  stream: { emit: (event: 'error', error: CallError) => void },
  error: CallError,
): void {
  stream.emit('error', error);
}

/** Handlers for all calls of a service that fail in the same way. */
export function refuseService(service: ServiceDefinition, error: CallError): UntypedServiceImplementation {
  return Object.fromEntries(Object.keys(service).map((method) => [method, refuseCall(error)]));
}
