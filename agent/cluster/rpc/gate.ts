// The gate for all gRPC messages from other machines: requests, responses and stream messages. Clients and
// servers for such calls are created only here, and receive raw bytes from grpc-js. The gate then
// 1. charges the message to the sender's budget (peer-budget.ts),
// 2. checks the call's limits on bytes and values before decoding (proto/call-limits.ts), and that the
//    agent has memory left (heap-guard.ts),
// 3. decodes the message and validates every field (proto/validate.ts),
// 4. removes control characters from a restricted sender's display texts, and
// 5. charges a restricted caller for the request and the replies while they stay in memory (call-account.ts).
//
// A valid message can still be a lie. untrusted-filter.ts and process-claims.ts decide what a member may claim.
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
  type InterceptingListener,
  type Interceptor,
  type ServerInterceptor,
  type ServerOptions,
  type ServiceDefinition,
  type StatusObject,
} from '@grpc/grpc-js';
import type { Service, Type } from 'protobufjs/light';
import {
  packageDefinition,
  protoSchema,
  type JoinClient,
  type PeerClient,
  type TaskHostClient,
} from '../../../proto';
import {
  CALL_LIMITS,
  MAX_RESTRICTED_VALUES,
  UNUSUAL_TEXT_VALUES,
  type CallLimits,
  type MessageLimits,
} from '../../../proto/call-limits';
import { printable } from '../../../proto/printable';
import { sanitizeMessage, validateMessage } from '../../../proto/validate';
import { scanMessage } from '../../../proto/wire-scan';
import { runCharged, runChargedOnFailure } from './async-charges';
import { CallAccount } from './call-account';
import {
  chargeIncompleteRequests,
  http2StreamOf,
  installMessageSplitter,
  SENDER_OPTION,
} from './grpc-framing';
import { installStreamGuard } from './grpc-streams';
import { addServices, afterQueuedResponse, toInternalError, type ServiceBinding } from './handlers';
import { hasMemoryFor } from './heap-guard';
import { estimateHeapBytes } from './heap-shares';
import { installHeaderFilter } from './http2-floods';
import { MAX_OPEN_CALLS } from './open-calls';
import { budgetOf, isRestricted, type Sender } from './peer-budget';
import { scanQueueOf, trustedScanQueueOf } from './scan-queue';

installMessageSplitter();
installStreamGuard();
installHeaderFilter();

/** Applies to a call whose caller has set no deadline, unless the call is open-ended. */
const DEFAULT_TIMEOUT_MS = 60_000;
const MAX_DETAILS_LENGTH = 2000;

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
  readonly serializeResponse: (message: unknown) => Buffer;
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
    serializeResponse: (message) => (Buffer.isBuffer(message) ? message : codec.responseSerialize(message)),
  };
}

function schemaOf(path: string): CallSchema {
  const schema = schemas.get(path);
  if (schema === undefined) throw new Error(`proto/call-limits.ts has no limits for ${path}`);
  return schema;
}

/**
 * Bounds, decodes and validates one message. Does not charge the sender's budget.
 *
 * @param path the call, such as /krg.Peer/Log
 */
export function decodeMessage(
  path: string,
  direction: 'request' | 'response',
  bytes: Buffer,
  sender: Sender,
): Decoded {
  const schema = schemaOf(path)[direction];
  const { type, deserialize } = schema;
  const wireProblem = checkLimits(schema, bytes, isRestricted(sender));
  if (wireProblem !== undefined) return { problem: wireProblem };
  try {
    const message = deserialize(bytes);
    const problem = validateMessage(type.name, message);
    if (problem !== undefined) return { problem };
    if (isRestricted(sender)) sanitizeMessage(type.name, message);
    return { message };
  } catch (error) {
    return { problem: `the message is malformed: ${(error as Error).message}` };
  }
}

/**
 * Returns the limit that a response would exceed if a restricted member sent it, or undefined if the response fits.
 *
 * @param path the call, such as /krg.Peer/Describe
 */
export function whyTooLargeIfRestricted(path: string, response: unknown): string | undefined {
  const schema = schemaOf(path);
  return checkLimits(schema.response, schema.serializeResponse(response), true);
}

function checkLimits(schema: MessageSchema, bytes: Buffer, isSenderRestricted: boolean): string | undefined {
  const { type, maxBytes, maxValues } = schema;
  const { maxRestrictedBytes = maxBytes, maxRestrictedValues = MAX_RESTRICTED_VALUES } = schema;
  const byteLimit = isSenderRestricted ? maxRestrictedBytes : maxBytes;
  if (bytes.length > byteLimit) return `the message has more than ${byteLimit} bytes`;
  const valueLimit = isSenderRestricted ? Math.min(maxValues, maxRestrictedValues) : maxValues;
  return scanMessage(type, bytes, valueLimit, isSenderRestricted ? UNUSUAL_TEXT_VALUES : 0);
}

const keepRaw = (bytes: Buffer): Buffer => bytes;

function withoutDecoders(service: ServiceDefinition): ServiceDefinition {
  return Object.fromEntries(
    Object.entries(service).map(([name, method]) => [
      name,
      {
        ...method,
        requestDeserialize: keepRaw,
        responseDeserialize: keepRaw,
        responseSerialize: schemaOf(method.path).serializeResponse,
      },
    ]),
  );
}

const OVER_BUDGET = {
  code: status.RESOURCE_EXHAUSTED,
  details: 'the peer has sent more messages than its budget allows',
} as const;

const OUT_OF_MEMORY = {
  code: status.RESOURCE_EXHAUSTED,
  details: 'the agent that received the message is short of memory; try again later',
} as const;

type ServerCall = Parameters<ServerInterceptor>[1];
type SenderLookup = (call: Pick<ServerCall, 'getPeer'>) => Sender;
type HandlerCall = Pick<ServerCall, 'getPeer'> & {
  readonly metadata: Metadata;
  on(event: 'cancelled', listener: () => void): unknown;
  write(message: unknown, onWritten?: () => void): boolean;
};
type Handler = (call: HandlerCall, respond?: (...reply: unknown[]) => void) => void;

interface GatedCall {
  readonly sender: Sender;
  /** Undefined for a trusted caller. */
  readonly account: CallAccount | undefined;
  /** The size of the latest request, from which the cost of the handler is estimated. */
  requestBytes: number;
}

// The metadata is the only object of a call that both an interceptor and the handler see.
const gatedCalls = new WeakMap<Metadata, GatedCall>();

function gatedCallOf({ metadata }: Pick<HandlerCall, 'metadata'>): GatedCall {
  const gated = gatedCalls.get(metadata);
  if (gated === undefined) throw new Error('the call has not passed the gate');
  return gated;
}

/**
 * Creates a server for calls from other machines. `options.interceptors` see only messages that have passed
 * the gate. Handlers never see the caller's metadata.
 */
export function createGatedServer(
  bindings: readonly ServiceBinding[],
  senderOf: SenderLookup,
  options: ServerOptions,
): Server {
  const gate: ServerInterceptor = (method, call) => gateRequests(method, call, senderOf(call));
  const server = new Server({ ...options, interceptors: [gate, ...(options.interceptors ?? [])] });
  addServices(
    server,
    bindings.map(({ service, handlers }) => ({
      service: withoutDecoders(service),
      admit: admitWithinBudget,
      handlers: Object.fromEntries(
        Object.entries(handlers).map(([name, handle]) => [
          name,
          withTurns(service[name], withCharges(name, withMemoryLimits(service[name], handle as Handler))),
        ]),
      ),
    })),
  );
  return server;
}

// A handler starts when its caller ends the request, so a caller could have all of its requests decoded first, and
// then start all handlers together.
const admitWithinBudget: NonNullable<ServiceBinding['admit']> = (call, start) => {
  const { sender, requestBytes } = gatedCallOf(call);
  const budget = budgetOf(sender);
  if (!isRestricted(sender) || !budget.mustWait) return start();
  const work = (): void => queueMicrotask(start); // unmeasured, because `withCharges` charges the handler
  if (budget.admit(requestBytes, work)) call.on('cancelled', () => budget.withdraw(work));
  else start(OVER_BUDGET);
};

function withTurns(method: ServiceDefinition[string] | undefined, handle: Handler): Handler {
  if (method === undefined || schemaOf(method.path).isScan !== true) return handle;
  return (call, respond) => {
    const { sender } = gatedCallOf(call);
    if (respond === undefined) return handle(call, respond);
    const queue = isRestricted(sender)
      ? scanQueueOf(budgetOf(sender), method.path)
      : trustedScanQueueOf(method.path);
    const dequeue = queue.add((finish) => {
      const reply: typeof respond = (...result) => (respond(...result), finish());
      try {
        handle(call, reply);
      } catch (error) {
        reply(toInternalError(error));
      }
    });
    call.on('cancelled', dequeue);
  };
}

// The handlers of streams and of open-ended calls end with their calls, and need no limit of their own.
function withMemoryLimits(method: ServiceDefinition[string] | undefined, handle: Handler): Handler {
  if (method === undefined) return handle;
  const schema = schemaOf(method.path);
  if (method.responseStream) return schema.hasOwnQuota ? handle : withChargedWrites(schema, handle);
  return method.requestStream || schema.isOpenEnded ? handle : withHandlerLimit(handle);
}

// Canceling a call frees its place in the limit on open calls, but the handler keeps running and keeps the
// request in memory. A restricted caller can make a handler wait for minutes, for that caller's own reply.
function withHandlerLimit(handle: Handler): Handler {
  return (call, respond) => {
    const { sender, account } = gatedCallOf(call);
    if (respond === undefined || account === undefined) return handle(call, respond);
    const budget = budgetOf(sender);
    if (budget.runningHandlers >= MAX_OPEN_CALLS) return respond(OVER_BUDGET);
    const releaseRequest = account.retainRequest();
    let isRunning = true;
    const finish = (): void => {
      if (!isRunning) return;
      isRunning = false;
      budget.runningHandlers--;
      releaseRequest();
    };
    budget.runningHandlers++;
    try {
      handle(call, (...reply) => {
        finish();
        respond(...reply);
      });
    } catch (error) {
      finish();
      throw error;
    }
  };
}

// grpc-js queues a stream's replies as objects of unknown size. A restricted caller's replies are therefore
// serialized before they enter the queue, and are charged until they have left the agent.
function withChargedWrites({ serializeResponse }: CallSchema, handle: Handler): Handler {
  return (call) => {
    const { account } = gatedCallOf(call);
    if (account === undefined) return handle(call);
    const write = call.write.bind(call);
    call.write = (message, onWritten) => {
      const bytes = trySerialize(serializeResponse, message);
      const release = bytes && account.holdReply(bytes);
      if (release !== undefined) return write(bytes, () => (release(), onWritten?.()));
      setImmediate(() => account.abort()); // a write may happen while Node.js parses the same stream
      return false;
    };
    handle(call);
  };
}

function trySerialize(serialize: CallSchema['serializeResponse'], message: unknown): Buffer | undefined {
  try {
    return serialize(message);
  } catch {
    return undefined;
  }
}

// Charges each handler to its caller. For a restricted caller, the asynchronous steps up to the response count
// too. A successful Migrate is free, because a drain must not delay the node's other messages. The node then has
// one guest fewer, whereas it can repeat a failed Migrate forever.
function withCharges(name: string, handle: Handler): Handler {
  return (call, respond) => {
    const { sender } = gatedCallOf(call);
    if (respond === undefined || !isRestricted(sender))
      return budgetOf(sender).measure(() => handle(call, respond));
    if (name === 'Migrate')
      return runChargedOnFailure(budgetOf(sender), (finish) =>
        handle(call, (error, reply) => {
          finish(error !== null || Boolean((reply as { refusal?: unknown }).refusal));
          respond(error, reply);
        }),
      );
    runCharged(budgetOf(sender), (finish) =>
      handle(call, (...reply) => {
        respond(...reply);
        afterQueuedResponse(call, finish);
      }),
    );
  };
}

// Only the first message of a call is charged beyond its delivery. The handler of a stream must consume the later
// messages as they arrive, or else proto/call-limits.ts must keep those messages tiny.
function gateRequests(
  { path, requestStream, responseStream }: Parameters<ServerInterceptor>[0],
  call: ServerCall,
  sender: Sender,
): ServerInterceptingCall {
  const { method, serializeResponse } = schemaOf(path);
  chargeIncompleteRequests(call, sender, requestStream);
  const account = isRestricted(sender) ? new CallAccount(sender, http2StreamOf(call)) : undefined;
  const metadata = new Metadata();
  const gated: GatedCall = { sender, account, requestBytes: 0 };
  gatedCalls.set(metadata, gated);
  let [isEnded, isFirst] = [false, true];
  const deliver = (bytes: Buffer, pass: (message: unknown) => void): void => {
    if (!hasMemoryFor(bytes.length, isRestricted(sender))) return call.sendStatus(OUT_OF_MEMORY);
    const decoded = decodeMessage(path, 'request', bytes, sender);
    if ('problem' in decoded)
      return call.sendStatus({ code: status.INVALID_ARGUMENT, details: `${method}: ${decoded.problem}` });
    gated.requestBytes = bytes.length;
    if (account === undefined || !isFirst) return pass(decoded.message);
    isFirst = false;
    // A field of type `bytes` keeps the whole wire format in memory.
    const size = bytes.length + estimateHeapBytes(decoded.message);
    if (account.tryHoldRequest(size)) pass(decoded.message);
    else if (!account.awaitMemory(size, bytes.length, () => receive(bytes, pass)))
      call.sendStatus(OVER_BUDGET);
  };
  // A waiting message keeps its whole call in memory, which nobody pays for after the call's end.
  const waiting = new Set<() => void>();
  const receive = (bytes: Buffer, pass: (message: unknown) => void): void => {
    if (isEnded) return;
    const work = (): void => {
      waiting.delete(work);
      deliver(bytes, pass);
    };
    waiting.add(work);
    if (budgetOf(sender).admit(bytes.length, work)) return;
    waiting.delete(work);
    call.sendStatus(OVER_BUDGET);
  };
  const end = (): void => {
    isEnded = true;
    for (const work of waiting) budgetOf(sender).withdraw(work);
    waiting.clear();
  };
  const listener = new ServerListenerBuilder()
    .withOnReceiveMetadata((_metadata, pass) => pass(metadata))
    .withOnReceiveMessage(receive)
    .withOnCancel(end)
    .build();
  const responder = new ResponderBuilder().withStart((next) => next(listener));
  if (account !== undefined && !responseStream)
    responder.withSendMessage((reply: unknown, send) => {
      const bytes = trySerialize(serializeResponse, reply);
      if (bytes === undefined)
        send(reply); // grpc-js reports the error
      else if (account.holdReply(bytes) === undefined) call.sendStatus(OVER_BUDGET);
      else send(bytes);
    });
  return new ServerInterceptingCall(call, responder.build());
}

const clientClasses = new Map<keyof Clients, ReturnType<typeof makeClientConstructor>>();

/**
 * Creates a client for calls to another machine, whose responses are charged to `sender`. An invalid response
 * fails its call with the status `DATA_LOSS`.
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
  const Client =
    clientClasses.get(service) ??
    makeClientConstructor(withoutDecoders(packageDefinition[`krg.${service}`] ?? {}), service);
  clientClasses.set(service, Client);
  // Without a scheme, grpc-js would take the host for one. A peer chooses its host name, such as `unix`.
  const client = new Client(`dns:///${address}`, credentials, {
    ...options,
    [SENDER_OPTION]: sender,
    interceptors: [gateResponses(sender)],
  });
  return client as unknown as Clients[Name];
}

function gateResponses(sender: Sender): Interceptor {
  return (options, nextCall) => {
    const { path } = options.method_definition;
    const defaultDeadline = schemaOf(path).isOpenEnded === true ? Infinity : Date.now() + DEFAULT_TIMEOUT_MS;
    const deadline = Number(options.deadline ?? defaultDeadline);
    const call = nextCall({ ...options, deadline });
    return new InterceptingCall(call, {
      start: (metadata, caller, next) =>
        next(metadata, new ResponseListener({ path, sender, deadline }, call, caller)),
    });
  };
}

// Sits between grpc-js and the caller for the duration of one call. grpc-js delivers the next message only
// after the caller has received the previous one, so at most one message waits for the budget.
class ResponseListener implements InterceptingListener {
  private isWaiting = false;
  private isEnded = false;
  /** The size of the latest message, if any. */
  private messageBytes: number | undefined;
  /** The call's status, if the status arrived while a message was waiting. */
  private heldStatus: StatusObject | undefined;
  private deadlineTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly info: { readonly path: string; readonly sender: Sender; readonly deadline: number },
    private readonly call: Pick<InterceptingCall, 'cancelWithStatus'>,
    private readonly caller: InterceptingListener,
  ) {}

  // grpc-js recognizes an `InterceptingListener` by the number of this method's parameters.
  onReceiveMetadata(_metadata: Metadata): void {
    this.caller.onReceiveMetadata(new Metadata());
  }

  /** @param bytes null if a unary call has ended without a response */
  onReceiveMessage(bytes: Buffer | null): void {
    if (this.isEnded || bytes === null) return;
    this.messageBytes = bytes.length;
    this.awaitBudget(() => this.deliver(bytes));
  }

  // The status makes the caller process a unary reply. A sender could otherwise have many replies decoded first, and
  // then send all their statuses together.
  onReceiveStatus(received: StatusObject): void {
    const { sender } = this.info;
    if (received.code !== status.OK || this.isEnded || this.messageBytes === undefined) this.end(received);
    else if (this.isWaiting) this.heldStatus = received;
    else if (isRestricted(sender) && budgetOf(sender).mustWait) this.awaitBudget(() => this.end(received));
    else this.end(received);
  }

  private awaitBudget(work: () => void): void {
    const { sender, deadline } = this.info;
    this.isWaiting = true;
    if (!budgetOf(sender).admit(this.messageBytes ?? 0, work)) this.fail(OVER_BUDGET);
    // grpc-js stops its own deadline timer when the status arrives.
    else if (this.isWaiting && deadline !== Infinity)
      this.deadlineTimer = setTimeout(() => this.fail(OVER_BUDGET), deadline - Date.now());
  }

  private deliver(bytes: Buffer): void {
    this.isWaiting = false;
    clearTimeout(this.deadlineTimer);
    if (this.isEnded) return;
    if (!hasMemoryFor(bytes.length, isRestricted(this.info.sender))) return this.fail(OUT_OF_MEMORY);
    const decoded = decodeMessage(this.info.path, 'response', bytes, this.info.sender);
    if ('problem' in decoded)
      return this.fail({ code: status.DATA_LOSS, details: `invalid response: ${decoded.problem}` });
    try {
      this.caller.onReceiveMessage(decoded.message);
    } catch (error) {
      return this.fail({ code: status.INTERNAL, details: `cannot handle the response: ${String(error)}` });
    }
    if (this.heldStatus !== undefined) this.end(this.heldStatus);
  }

  private fail({ code, details }: Pick<StatusObject, 'code' | 'details'>): void {
    this.end({ code, details });
    this.call.cancelWithStatus(code, details);
  }

  private end({ code, details }: Pick<StatusObject, 'code' | 'details'>): void {
    if (this.isEnded) return;
    this.isEnded = true;
    clearTimeout(this.deadlineTimer);
    const text = printable(details.slice(0, MAX_DETAILS_LENGTH).replaceAll('\n', ' '));
    this.caller.onReceiveStatus({ code, details: text, metadata: new Metadata() });
  }
}
