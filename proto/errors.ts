// Refusals: the expected failures of krg, returned as values (a broken invariant throws). Each has a broad
// kind, a stable code and a message from proto/refusals/. Act on the kind or code, never on the message.
import { REFUSAL_KINDS, type RefusalDefinition, type RefusalKind } from './refusals/definition';
import { REFUSALS, type RefusalCode, type RefusalParameters } from './refusals/table';

export { REFUSAL_KINDS, type RefusalCode, type RefusalKind };

/** Figures and names behind the sentence, for logs and tests; a person needs only the sentence. */
export type RefusalFacts = Readonly<Record<string, string | number>>;

/**
 * An expected failure: what kind, one sentence that says what was tried and why it was refused, and its
 * facts.
 */
export interface Refusal {
  readonly kind: RefusalKind;
  /** Identifies the specific refusal. Absent in legacy refusals, and when a newer peer sent an unknown code. */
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

/** Either the value or the refusal; look at `ok` before touching either. */
export type Result<T> = Ok<T> | Refused;

/** Success with a value. */
export function ok<T>(value: T): Ok<T> {
  return { ok: true, value };
}

/** A code followed by the parameters of its message. A message without parameters takes only the code. */
type RefusalArguments = { [Code in RefusalCode]: [code: Code, ...RefusalParameters<Code>] }[RefusalCode];

/** Builds a refusal from its entry in `REFUSALS`. The message gives the cause, then what to do next. */
export function refusal(...[code, parameters]: RefusalArguments): Refusal {
  const { kind, message, advice, remedy }: RefusalDefinition<never> = REFUSALS[code];
  const values = parameters as never; // RefusalArguments has already matched the parameters to the code
  return { kind, code, message: `${message(values)}. ${advice?.(values) ?? remedy}` };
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
    message,
    ...(detail === '' ? {} : { detail }),
  };
}

/**
 * The exit status of a tool that was refused: 2 when the user typed something wrong, 1 for every other
 * reason.
 */
export function exitCodeOf(refusal: Refusal): 1 | 2 {
  return refusal.kind === 'bad-input' ? 2 : 1;
}

/** A refusal that is thrown: for a row of steps with one `catch` that undoes those that were taken. */
export class RefusalError extends Error {
  constructor(readonly refusal: Refusal) {
    super(refusal.message);
  }
}

/** What an exception becomes when it must be told to a peer or a user; `what` is said of an unexpected one. */
export function failure(what: string, error: unknown): Refusal {
  if (error instanceof RefusalError) return error.refusal;
  const text = error instanceof Error ? error.message : String(error);
  return refusal('unexpected-error', { operation: what, error: text.trimEnd().replace(/\.$/, '') });
}
