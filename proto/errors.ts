// Refusals: the expected failures of krg, returned as values (a broken invariant throws). Each has a broad
// kind, a stable code and a message from proto/refusals/. Act on the kind or code, never on the message.
import { detachedPrefix } from './detach';
import { REFUSAL_KINDS, type RefusalDefinition, type RefusalKind } from './refusals/definition';
import { REFUSALS, type RefusalCode, type RefusalParameters } from './refusals/table';

export { REFUSAL_KINDS, type RefusalCode, type RefusalKind };

/** The values and names behind a refusal's message, for logs and tests. Users see only the message. */
export type RefusalFacts = Readonly<Record<string, string | number>>;

/**
 * An expected failure: its kind, a message that says what was attempted and why it was refused, and optional
 * facts.
 */
export interface Refusal {
  readonly kind: RefusalKind;
  /** Identifies the specific refusal. Absent if a peer sent no code, or a code unknown to this version. */
  readonly code?: RefusalCode;
  readonly message: string;
  /** The message without the prefix that `withContext` added. Absent when there is no prefix. */
  readonly detail?: string;
  readonly facts?: RefusalFacts;
}

export interface Ok<T> {
  readonly ok: true;
  readonly value: T;
}

export interface Refused {
  readonly ok: false;
  readonly error: Refusal;
}

/** A value or a refusal, discriminated by `ok`. */
export type Result<T> = Ok<T> | Refused;

/** Wraps a value in a successful `Result`. */
export function ok<T>(value: T): Ok<T> {
  return { ok: true, value };
}

/** A code followed by the parameters of its message. A message without parameters takes only the code. */
type RefusalArguments = { [Code in RefusalCode]: [code: Code, ...RefusalParameters<Code>] }[RefusalCode];

// Users and other nodes choose the names in a message, and the agent stores, logs and formats the message.
const MAX_PART_LENGTH = 8192;

function shortened(text: string, maxLength = MAX_PART_LENGTH): string {
  return text.length > maxLength ? `${detachedPrefix(text, maxLength)}...` : text;
}

/** Builds a refusal from its entry in `REFUSALS`. The message gives the cause, then what to do next. */
export function refusal(...[code, parameters]: RefusalArguments): Refusal {
  const { kind, message, advice, remedy }: RefusalDefinition<never> = REFUSALS[code];
  const values = parameters as never; // RefusalArguments has already matched the parameters to the code
  return { kind, code, message: `${shortened(message(values))}. ${shortened(advice?.(values) ?? remedy)}` };
}

/** Builds a failed `Result` from an entry in `REFUSALS`. */
export function refuse(...args: RefusalArguments): Refused {
  return refused(refusal(...args));
}

/** Wraps an existing refusal in a failed `Result`. */
export function refused(error: Refusal): Refused {
  return { ok: false, error };
}

/** Prefixes the message with the operation that failed, such as "n2 cannot accept 65601". Keeps the code. */
export function withContext(context: string, cause: Refusal): Refusal {
  return { ...cause, message: `${context}: ${cause.message}`, detail: cause.message };
}

/** Prefixes a refusal with the process that cannot migrate. `comm` is the name of the process. */
export function cannotMigrate(pid: number, comm: string, cause: Refusal): Refusal {
  return withContext(`${pid} (${comm}) cannot migrate`, cause);
}

/** Prefixes a refusal with the target node that rejects a process. */
export function cannotAccept(node: string, pid: number, cause: Refusal): Refusal {
  return withContext(`${node} cannot accept ${pid}`, cause);
}

// Besides directory walks: a monitor such as ps reads /proc, an exiting process loses its main thread first, a
// watcher is about to read its events, a queue empties, a connect(2) completes, a signal is delivered, and the next
// attempt provides for a new socket or a replaced file.
const TRANSIENT_CODES: ReadonlySet<RefusalCode> = new Set([
  'connect-in-progress',
  'connection-error-unread',
  'connection-not-accepted',
  'descriptors-just-arrived',
  'directory-open',
  'directory-walk',
  'file-just-replaced',
  'kernel-file-open',
  'main-thread-exited',
  'sigtrap-pending',
  'socket-just-opened',
  'socket-queue-not-empty',
  'terminal-not-migratable',
  'tmpfile-not-linked',
  'unread-inotify-events',
]);

/** Whether the refusal only means that the process has yet to reach a safe point, so that waiting can help. */
export function isAwaitingSafePoint(refusal: Pick<Refusal, 'code'> | undefined): boolean {
  return refusal?.code !== undefined && TRANSIENT_CODES.has(refusal.code);
}

/** Formats a refusal for users as `message [code]`. */
export function formatRefusal({ code, message }: Pick<Refusal, 'code' | 'message'>): string {
  return code === undefined ? message : `${message} [${code}]`;
}

/** Whether this version knows the kind. A peer of another version may send an unknown kind. */
export function isRefusalKind(kind: string): kind is RefusalKind {
  return REFUSAL_KINDS.some((known) => known === kind);
}

/** Whether `REFUSALS` has an entry for the code. */
export function isRefusalCode(code: string): code is RefusalCode {
  return Object.hasOwn(REFUSALS, code);
}

/** The fields of a refusal as received from another process, before validation. */
interface ReceivedRefusal {
  readonly kind?: string | undefined;
  readonly code?: string | undefined;
  readonly message: string;
  readonly detail?: string | undefined;
}

/** Validates a received refusal: an unknown kind becomes `failed`, and an unknown code is dropped. */
export function decodeRefusal({ kind = '', code = '', message, detail = '' }: ReceivedRefusal): Refusal {
  return {
    kind: isRefusalKind(kind) ? kind : 'failed',
    ...(isRefusalCode(code) ? { code } : {}),
    message: shortened(message, 3 * MAX_PART_LENGTH), // the context, the cause and the advice
    ...(detail === '' ? {} : { detail: shortened(detail, 3 * MAX_PART_LENGTH) }),
  };
}

/** Returns a tool's exit status for a refusal: 2 for invalid user input, and 1 otherwise. */
export function exitCodeOf(refusal: Refusal): 1 | 2 {
  return refusal.kind === 'bad-input' ? 2 : 1;
}

/**
 * A refusal as an exception, for a sequence of steps with a single `catch` that rolls back the completed
 * steps.
 */
export class RefusalError extends Error {
  constructor(readonly refusal: Refusal) {
    super(refusal.message);
  }
}

/**
 * Converts an exception into a refusal that can be sent to a peer or user. `what` prefixes the message,
 * unless the exception already is a `RefusalError`.
 */
export function failure(what: string, error: unknown): Refusal {
  if (error instanceof RefusalError) return error.refusal;
  const text = error instanceof Error ? error.message : String(error);
  return refusal('unexpected-error', { operation: what, error: text.trimEnd().replace(/\.$/, '') });
}

/** Converts a caught `RefusalError` into a result, and rethrows any other error. */
export function catchRefusal(error: unknown): Refused {
  if (error instanceof RefusalError) return refused(error.refusal);
  throw error;
}
