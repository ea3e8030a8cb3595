// The public API that a task imports as `krg/task`. A task is a JavaScript program that keeps its state in
// one serializable value, and krg migrates the task by sending that value to another machine. This file is
// bundled into every task, so the file has no imports and no behavior. See docs/guide/tasks.md.

/**
 * Converts instances of a class to plain data and back. A state that contains an instance without a codec is
 * refused, because serialization would lose the class.
 */
export interface Codec<Instance, State> {
  readonly type: abstract new (...args: never[]) => Instance;
  /**
   * The class's name in a checkpoint; defaults to `type.name`. Required if two classes have the same name.
   */
  readonly name?: string;
  readonly toState: (instance: Instance) => State;
  readonly fromState: (state: State) => Instance;
}

/** A codec for any class. A class with static toState() and fromState() methods is its own codec. */
export type AnyCodec =
  | {
      readonly type: abstract new (...args: never[]) => unknown;
      readonly name?: string;
      readonly toState: (instance: never) => unknown;
      readonly fromState: (state: never) => unknown;
    }
  | ((abstract new (...args: never[]) => unknown) & {
      readonly toState: (instance: never) => unknown;
      readonly fromState: (state: never) => unknown;
    });

/** The services that krg provides to a task's run() function. */
export interface TaskContext {
  /**
   * Returns true when a checkpoint is requested or the task should end. Costs a few nanoseconds, so call
   * due() in the innermost loop from which the task can resume.
   */
  due(): boolean;
  /**
   * Submits the state if a checkpoint is requested, and otherwise returns immediately. After a migration, the
   * call never returns; instead, run() is called with this state on the other machine.
   *
   * @throws the abort reason of `signal`, if the task should end
   * @throws {StateError} if the state cannot be serialized; the message names the path of the offending value
   */
  checkpoint(state: unknown): Promise<void>;
  /**
   * Aborted when the task is asked to end (Ctrl-C, kill). Pass the signal to fetch, timers and similar APIs.
   */
  readonly signal: AbortSignal;
  /** Reports the task's progress as a fraction from 0 to 1. */
  progress(fraction: number): void;
  /** Writes a line to stderr, formatted as by console.log. */
  log(...values: readonly unknown[]): void;
}

/** A program that keeps its whole state in one serializable value. */
export interface Task<State, Args extends readonly unknown[] = readonly never[], Outcome = unknown> {
  /**
   * Builds the initial state. Called only once, with the command-line arguments. An argument that parses as
   * JSON is passed as the parsed value, and any other argument as a string. An integer that would lose digits
   * also stays a string.
   */
  readonly init: (...args: Args) => State | Promise<State>;
  /**
   * Runs the task, and must be able to resume from any checkpointed state. The return value is printed to
   * stdout.
   */
  readonly run: (state: State, ctx: TaskContext) => Outcome | Promise<Outcome>;
  readonly codecs?: readonly AnyCodec[];
}

/** Infers a task's types: `export default defineTask({ init, run })`. */
export function defineTask<State, Args extends readonly unknown[], Outcome>(
  task: Task<State, Args, Outcome>,
): Task<State, Args, Outcome> {
  return task;
}

/**
 * Infers a codec's types:
 *
 *   codec({ type: Parser, toState: (parser) => parser.text, fromState: (text) => new Parser(text) })
 */
export function codec<Instance, State>(given: Codec<Instance, State>): Codec<Instance, State> {
  return given;
}
