// The environment in which a krg command runs. The same command code runs either in its own process
// (cli/standalone/tool.ts) or inside the agent on a user's behalf (agent/api/services/command-server.ts).
import { exitCodeOf, formatRefusal, type Refusal, type RefusalCode, type Result } from '../../proto/errors';
import { printable } from '../format/printable';
import type { LocalAgent } from './agent-client';

/**
 * A command's access to its output streams, its caller and the agent. `columns` and `rows` are undefined when
 * stdout is not a terminal.
 */
export interface Terminal {
  /** Writes text to stdout unchanged. */
  print(text: string): void;
  /** Writes a message to stderr, prefixed with the name of the tool. */
  printError(message: string): void;
  /** Writes text to stderr unchanged. */
  warn(text: string): void;
  /**
   * Replaces the text of the status line on stderr, which other output erases. An empty text erases the line.
   * Undefined if the command must not show progress. Commands use `withProgress` (progress.ts).
   */
  readonly showStatus?: ((text: string) => void) | undefined;
  readonly columns: number | undefined;
  readonly rows: number | undefined;
  /** The PID of the command's process. `parentPid` is the PID of the process that started the command. */
  readonly pid: number;
  readonly parentPid: number;
  /** Returns the user names of this machine by UID. */
  readonly readUsers: () => ReadonlyMap<number, string>;
  /** Connects to the local agent, calls `use`, and always closes the connection afterwards. */
  withAgent<T>(use: (agent: LocalAgent) => Promise<T>): Promise<T>;
  /**
   * Returns the features that require the command to run in its own process. Inside the agent, this method
   * throws `NeedsStandaloneProcess`, and the command is rerun from the start in its own process. Output
   * printed so far is discarded, but other side effects would be repeated, so call this method before causing
   * any.
   */
  standalone(): StandaloneFeatures;
}

export interface StandaloneFeatures {
  /** The krg version of the installed commands. The running agent may be older. */
  readonly version: string;
  /** Sends a signal to the command's process group, including the command's own process. */
  signalGroup(signal: number): void;
  /** Resolves after `ms` milliseconds. */
  pause(ms: number): Promise<unknown>;
  /** Reads a line from stdin. Resolves to undefined if no user is available to answer. */
  readLine(): Promise<string | undefined>;
  /** Resolves a list of user names or UIDs, such as `ann,1001`, to UIDs. */
  parseUsers(list: string): Result<readonly number[]>;
  /** Runs ps(1) with the given options against the cluster-wide /proc, and returns the output lines. */
  runPs(options: readonly string[]): Result<readonly string[]>;
}

/** Thrown by `Terminal.standalone` inside the agent, so that the command is rerun in its own process. */
export class NeedsStandaloneProcess extends Error {}

/**
 * The entry point of a command. `argv` excludes the Node.js executable and the script name. Resolves to the
 * exit status.
 */
export type Tool = (argv: readonly string[], terminal: Terminal) => Promise<number>;

/** The refusals of a command line with an unknown, missing or contradictory option or argument. */
const USAGE_ERRORS: ReadonlySet<string | undefined> = new Set<RefusalCode>([
  'ambiguous-option',
  'approval-code-required',
  'checkpoint-pid-missing',
  'checkpoint-version-unexpected',
  'exclusive-options',
  'forget-needs-node',
  'invalid-resource-source',
  'missing-command-argument',
  'missing-match-criteria',
  'missing-node-argument',
  'option-needs-value',
  'option-takes-no-value',
  'restart-argument-missing',
  'task-file-missing',
  'unrecognized-option',
  'unsupported-classic-option',
  'unsupported-mosrun-feature',
  'upgrade-needs-command',
  'wake-needs-node',
]);

/** Returns whether the refusal is about the syntax of the command line, whatever the state of the cluster. */
export function isUsageError({ code }: Refusal): boolean {
  return USAGE_ERRORS.has(code);
}

/**
 * Prints a refusal (an expected failure) to stderr and returns the matching exit status: 2 for invalid input,
 * otherwise 1. A usage error also points to the help.
 */
export function reportRefusal(refusal: Refusal, terminal: Terminal): number {
  const pointer = isUsageError(refusal) && !refusal.message.includes('--help') ? ' See --help.' : '';
  terminal.printError(formatRefusal({ ...refusal, message: refusal.message + pointer }));
  return exitCodeOf(refusal);
}

/** The parsed options of a command whose only option is `--json`. */
export interface JsonOption {
  readonly json?: boolean;
}

/**
 * Formats the output of a `--json` option. JSON.stringify leaves C1 control characters unescaped, and these
 * could let another user's program name control the terminal, so they are escaped here.
 *
 * @param indent the number of spaces per level; 0 gives a single line
 */
export function formatJson(value: unknown, indent = 0): string {
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(value, undefined, indent).replace(/[\u007f-\u009f]/g, escape);
}

/** Prints the output of a `--json` option, indented. */
export function printJson(value: unknown, terminal: Terminal): void {
  terminal.print(`${formatJson(value, 2)}\n`);
}

/**
 * Formats an error message for stderr. The message is sanitized, because it may name other users' programs or
 * originate from another user.
 */
export function formatError(name: string, message: string): string {
  return `${name}: ${message.split('\n').map(printable).join('\n')}\n`;
}
