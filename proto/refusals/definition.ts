// The kinds of refusals, and the shape of an entry in the table of refusals (table.ts).

/**
 * The broad categories of refusals. The kind decides a tool's exit status (see `exitCodeOf` in
 * proto/errors.ts).
 *
 * - `bad-input`: the request itself is malformed; trying again unchanged is pointless
 * - `not-found`: the named object, such as a process, node or checkpoint, does not exist
 * - `not-permitted`: the caller or the process lacks the permission
 * - `cannot-move`: something about the process or the target prevents a migration or checkpoint
 * - `no-room`: a node lacks a resource, such as memory, disk space or guest slots
 * - `unreachable`: an agent or node could not be contacted, or did not answer in time
 * - `busy`: the process or node is occupied or unavailable for now; trying later may succeed
 * - `failed`: any other failure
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
  /** Says what failed and why, with the actual values. Has no final period. */
  readonly message: (values: Values) => string;
  /** Replaces `remedy` in the message when the next step needs values. `message` must declare them too. */
  readonly advice?: (values: Values) => string;
  /** The cause in one sentence, for the documentation. */
  readonly summary: string;
  /** The next step, for the documentation and the end of the message. */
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
