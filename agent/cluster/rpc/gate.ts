// The gate for all gRPC messages from other machines: requests, responses and stream messages. Clients and servers for
// such calls are created only here, and receive raw bytes from grpc-js. The gate then checks the call's limits on bytes
// and values (proto/call-limits.ts), decodes the message, and validates every field (proto/validate.ts).
import {
  InterceptingCall,
  makeClientConstructor,
  Metadata,
  ResponderBuilder,
  Server,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ChannelCredentials,
  type ClientOptions,
  type Interceptor,
  type ServerInterceptor,
  type ServerOptions,
  type ServiceDefinition,
} from '@grpc/grpc-js';
import type { Service, Type } from 'protobufjs/light';
import {
  packageDefinition,
  protoSchema,
  type JoinClient,
  type PeerClient,
  type TaskHostClient,
} from '../../../proto';
import { CALL_LIMITS, type CallLimits, type MessageLimits } from '../../../proto/call-limits';
import { printable } from '../../../proto/printable';
import { NODE_PROTOCOL, unversionedPath } from '../../../proto/protocol-versions';
import { sanitizeMessage, validateMessage } from '../../../proto/validate';
import { scanMessage } from '../../../proto/wire-scan';
import { addServices, refuseService, type CallError, type ServiceBinding } from './handlers';
import { withScanQueue } from './scan-queue';

/** Applies to a call whose caller has set no deadline, unless the call is open-ended. */
const DEFAULT_TIMEOUT_MS = 60_000;
const MAX_DETAILS_LENGTH = 2000;

/**
 * The origin of a message. `other` is a rootless agent or a machine that has not been identified. The gate removes the
 * control characters from the display texts of such a sender, because those texts can reach root's terminal.
 */
export type Sender = 'node' | 'other';

interface Clients {
  readonly Peer: PeerClient;
  readonly TaskHost: TaskHostClient;
  readonly Join: JoinClient;
}

interface MessageSchema extends MessageLimits {
  readonly type: Type;
  readonly deserialize: (bytes: Buffer) => unknown;
}

interface CallSchema extends CallLimits {
  readonly method: string;
  readonly request: MessageSchema;
  readonly response: MessageSchema;
}

/** A decoded and valid message, or the reason why the bytes were rejected. */
export type Decoded = { readonly message: unknown } | { readonly problem: string };

const schemas: ReadonlyMap<string, CallSchema> = new Map(
  Object.entries(CALL_LIMITS).flatMap(([service, methods]) =>
    Object.entries<CallLimits>(methods).map(([method, limits]) => [
      `/krg.${service}/${method}`,
      buildSchema(service, method, limits),
    ]),
  ),
);

function buildSchema(service: string, method: string, limits: CallLimits): CallSchema {
  const { resolvedRequestType, resolvedResponseType } =
    (protoSchema.get(service) as Service).methods[method] ?? {};
  const codec = packageDefinition[`krg.${service}`]?.[method];
  if (codec === undefined || !resolvedRequestType || !resolvedResponseType)
    throw new Error(`proto/call-limits.ts lists the unknown call ${service}.${method}`);
  return {
    ...limits,
    method,
    request: { ...limits.request, type: resolvedRequestType, deserialize: codec.requestDeserialize },
    response: { ...limits.response, type: resolvedResponseType, deserialize: codec.responseDeserialize },
  };
}

function schemaOf(path: string): CallSchema {
  const schema = schemas.get(unversionedPath(path));
  if (schema === undefined) throw new Error(`proto/call-limits.ts has no limits for ${path}`);
  return schema;
}

/**
 * Bounds, decodes and validates one message.
 *
 * @param path the call, such as /krg.Peer/Log
 */
export function decodeMessage(
  path: string,
  direction: 'request' | 'response',
  bytes: Buffer,
  sender: Sender,
): Decoded {
  const { type, deserialize, maxBytes, maxValues } = schemaOf(path)[direction];
  const wireProblem =
    bytes.length > maxBytes
      ? `the message has more than ${maxBytes} bytes`
      : scanMessage(type, bytes, maxValues);
  if (wireProblem !== undefined) return { problem: wireProblem };
  try {
    const message = deserialize(bytes);
    const problem = validateMessage(type.name, message);
    if (problem !== undefined) return { problem };
    if (sender === 'other') sanitizeMessage(type.name, message);
    return { message };
  } catch (error) {
    return { problem: `the message is malformed: ${(error as Error).message}` };
  }
}

const keepRaw = (bytes: Buffer): Buffer => bytes;

function withoutDecoders(service: ServiceDefinition): ServiceDefinition {
  return Object.fromEntries(
    Object.entries(service).map(([name, method]) => [
      name,
      { ...method, requestDeserialize: keepRaw, responseDeserialize: keepRaw },
    ]),
  );
}

// A later version recognizes an unknown path by itself (see `callRefusal`), but krg 0.1.0 only shows this text.
const PROTOCOL_1_ERROR: CallError = {
  code: status.FAILED_PRECONDITION,
  details: `that node has a newer krg with protocol ${NODE_PROTOCOL}, and exchanges no work with this node until this node is upgraded`,
};

// Returns the calls that exchange work, under the paths that they have in protocol 1.
function protocol1Calls(service: ServiceDefinition): ServiceDefinition {
  return Object.fromEntries(
    Object.entries(withoutDecoders(service))
      .filter(([, { path }]) => path !== unversionedPath(path))
      .map(([name, method]) => [name, { ...method, path: unversionedPath(method.path) }]),
  );
}

/** Creates a server for calls from other agents. `options.interceptors` see only messages that have passed the gate. */
export function createGatedServer(
  bindings: readonly ServiceBinding[],
  senderOf: (call: Pick<ServerInterceptingCall, 'getPeer'>) => Sender,
  options: ServerOptions,
): Server {
  const outdated = bindings.map(({ service }) => protocol1Calls(service));
  const outdatedPaths = new Set(
    outdated.flatMap((service) => Object.values(service).map(({ path }) => path)),
  );
  const gate: ServerInterceptor = ({ path }, call) => {
    const listener = new ServerListenerBuilder().withOnReceiveMessage((bytes: Buffer, pass) => {
      if (outdatedPaths.has(path)) return call.sendStatus(PROTOCOL_1_ERROR);
      const decoded = decodeMessage(path, 'request', bytes, senderOf(call));
      if ('message' in decoded) return pass(decoded.message);
      call.sendStatus({
        code: status.INVALID_ARGUMENT,
        details: `${schemaOf(path).method}: ${decoded.problem}`,
      });
    });
    const responder = new ResponderBuilder().withStart((next) => next(listener.build()));
    return new ServerInterceptingCall(call, responder.build());
  };
  const server = new Server({ ...options, interceptors: [gate, ...(options.interceptors ?? [])] });
  addServices(
    server,
    bindings.map(({ service, handlers }) => ({
      service: withoutDecoders(service),
      handlers: Object.fromEntries(
        Object.entries(handlers).map(([name, handle]) => [
          name,
          schemas.get(unversionedPath(service[name]?.path ?? ''))?.isScan === true
            ? withScanQueue(handle)
            : handle,
        ]),
      ),
    })),
  );
  for (const service of outdated.filter((calls) => Object.keys(calls).length > 0))
    server.addService(service, refuseService(service, PROTOCOL_1_ERROR));
  return server;
}

const clientClasses = new Map<keyof Clients, ReturnType<typeof makeClientConstructor>>();

/**
 * Creates a client for calls to another machine. An invalid response fails its call with the status `DATA_LOSS`.
 *
 * @param address HOST:PORT
 */
export function createGatedClient<Name extends keyof Clients>(
  service: Name,
  sender: Sender,
  address: string,
  credentials: ChannelCredentials,
  options: ClientOptions,
): Clients[Name] {
  const Client = clientClasses.getOrInsertComputed(service, () =>
    makeClientConstructor(withoutDecoders(packageDefinition[`krg.${service}`] ?? {}), service),
  );
  // Without a scheme, grpc-js would take the host for one. A peer chooses its host name, such as `unix`.
  const client = new Client(`dns:///${address}`, credentials, {
    ...options,
    // grpc-js misses a GOAWAY that arrives together with the server's first frame, as when the server is stopping. It
    // would then retry the call forever, without yielding to the event loop.
    'grpc.enable_retries': 0,
    interceptors: [gateResponses(sender)],
  });
  return client as unknown as Clients[Name];
}

function gateResponses(sender: Sender): Interceptor {
  return (options, nextCall) => {
    const { path } = options.method_definition;
    const defaultDeadline = schemaOf(path).isOpenEnded === true ? Infinity : Date.now() + DEFAULT_TIMEOUT_MS;
    const call = nextCall({ ...options, deadline: options.deadline ?? defaultDeadline });
    return new InterceptingCall(call, {
      start: (metadata, caller, next) => {
        let isEnded = false;
        const end = ({ code, details }: CallError): void => {
          if (isEnded) return;
          isEnded = true;
          const text = printable(details.slice(0, MAX_DETAILS_LENGTH).replaceAll('\n', ' '));
          caller.onReceiveStatus({ code, details: text, metadata: new Metadata() });
        };
        const fail = (code: status, details: string): void => {
          end({ code, details });
          call.cancelWithStatus(code, details);
        };
        // `bytes` is null if a unary call has ended without a response.
        const onReceiveMessage = (bytes: Buffer | null): void => {
          if (isEnded || bytes === null) return;
          const decoded = decodeMessage(path, 'response', bytes, sender);
          if ('problem' in decoded) return fail(status.DATA_LOSS, `invalid response: ${decoded.problem}`);
          try {
            caller.onReceiveMessage(decoded.message);
          } catch (error) {
            fail(status.INTERNAL, `cannot handle the response: ${String(error)}`);
          }
        };
        // grpc-js recognizes this form of listener by the number of parameters of `onReceiveMetadata`.
        const onReceiveMetadata = (received: Metadata): void => caller.onReceiveMetadata(received);
        next(metadata, { onReceiveMetadata, onReceiveMessage, onReceiveStatus: end });
      },
    });
  };
}
