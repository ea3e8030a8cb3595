// What a command of krg's has around it, whether it is a process of its own (cli/standalone/tool.ts) or is run by the agent
// for somebody (agent/api/services/command-server.ts).
import { exitCodeOf, formatRefusal, type Refusal, type Result } from '../../proto/errors';
import { printable } from '../format/printable';
import type { LocalAgent } from './agent-client';

/**
 * Where a command was typed. `columns` and `rows` are undefined when stdout is no terminal.
 */
export interface Terminal {
  /** Writes to stdout, as it stands. */
  print(text: string): void;
  /** Writes one sentence to stderr, after the name of the tool. */
  printError(message: string): void;
  /** Writes to stderr, as it stands. */
  warn(text: string): void;
  readonly columns: number | undefined;
  readonly rows: number | undefined;
  /** The PIDs of the command, and of whoever started it. */
  readonly pid: number;
  readonly parentPid: number;
  /** The names of this machine's users by their numbers. */
  readonly readUsers: () => ReadonlyMap<number, string>;
  /** Opens the way to the agent of this machine, asks, and closes it again whatever happens. */
  withAgent<T>(use: (agent: LocalAgent) => Promise<T>): Promise<T>;
  /**
   * What only a process can do. In the agent it throws `NeedsProcess`, and the command is run anew in a process
   * of its own: call it before anything is changed.
   */
  standalone(): StandaloneFeatures;
}

export interface StandaloneFeatures {
  /** Of krg. An agent may be older than the commands beside it. */
  readonly version: string;
  /** Signals the process group of the command, itself as well. */
  signalGroup(signal: number): void;
  /** Resolves after so many milliseconds. */
  pause(ms: number): Promise<unknown>;
  /** The next line that somebody types; undefined when nobody is there. */
  readLine(): Promise<string | undefined>;
  /** The uids of a list such as `ann,1001`. */
  parseUsers(list: string): Result<readonly number[]>;
  /** The lines that ps prints with these options, with the whole cluster for its /proc. */
  runPs(options: readonly string[]): Result<readonly string[]>;
}

export class NeedsStandaloneProcess extends Error {}

/** A command: its arguments without node and the script's name; resolves to the exit status. */
export type Tool = (argv: readonly string[], terminal: Terminal) => Promise<number>;

/**
 * Says why something was refused; returns the exit status that goes with it (2 bad input, 1 any other
 * reason).
 */
export function reportRefusal(refusal: Refusal, terminal: Terminal): number {
  terminal.printError(formatRefusal(refusal));
  return exitCodeOf(refusal);
}

/** A sentence on stderr. It may name programs of others, or be another user's. */
export function formatError(name: string, message: string): string {
  return `${name}: ${message.split('\n').map(printable).join('\n')}\n`;
}
