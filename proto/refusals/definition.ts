// The kinds of refusals, and the shape of an entry in the table of refusals (table.ts).

/**
 * The broad categories of refusals. The list is closed, because tools map each kind to an exit code and peers
 * map each kind to an RPC status code.
 *
 * - `bad-input`: the request itself is malformed; trying again unchanged is pointless
 * - `not-found`: the process, node or checkpoint named does not exist
 * - `not-permitted`: the caller's uid or the process's capabilities do not allow it
 * - `cannot-move`: the process uses something that cannot be moved
 * - `no-room`: the target lacks the memory, PIDs or guest slots for the process
 * - `unreachable`: the other node did not answer in time
 * - `busy`: another operation is in progress on the process or node; trying later may succeed
 * - `failed`: the operation was attempted and failed
 */
export const REFUSAL_KINDS = [
  'bad-input',
  'not-found',
  'not-permitted',
  'cannot-move',
  'no-room',
  'unreachable',
  'busy',
  'failed',
] as const;

export type RefusalKind = (typeof REFUSAL_KINDS)[number];

/** Defines one refusal. Users see the `message`, a period, and then the `advice` or else the `remedy`. */
export interface RefusalDefinition<Values> {
  readonly kind: RefusalKind;
  /** Says what failed and why, with the actual values. Starts in lower case and has no final period. */
  readonly message: (values: Values) => string;
  /** Replaces `remedy` in the message when the next step needs values. `message` must declare them too. */
  readonly advice?: (values: Values) => string;
  /** The cause in one sentence, for the documentation. */
  readonly summary: string;
  /** The next step in one sentence, for the documentation and the end of the message. */
  readonly remedy: string;
}

/** Definitions by kebab-case code. */
export type RefusalDefinitions = Readonly<Record<string, RefusalDefinition<never>>>;

/** The values that a `message` or an `advice` declares. A function without parameters declares none. */
type ValuesOf<Format> = Format extends (...values: infer List) => string
  ? List extends []
    ? object
    : NonNullable<List[0]>
  : never;

/**
 * Requires every `advice` of a table to read only values that its `message` declares, because callers supply
 * only those. An entry that breaks the rule gets a compile error that names the undeclared keys.
 */
export type WithDeclaredAdvice<Table> = {
  [Code in keyof Table]: Table[Code] extends { message: infer Message; advice: infer Advice }
    ? keyof ValuesOf<Advice> extends keyof ValuesOf<Message>
      ? { advice: (values: ValuesOf<Message>) => string }
      : { undeclaredAdviceKeys: Exclude<keyof ValuesOf<Advice>, keyof ValuesOf<Message>> }
    : unknown;
};
