// `krgadm log`: prints the events of all nodes, and optionally follows new entries. The scheduler's decisions
// and launches appear only on request, because they would hide all other events on a busy node.
import type { LogEntries__Output as LogEntries, LogEntry__Output as LogEntry } from '../../../proto';
import type { LocalAgent } from '../agent-client';
import { formatEntry, isAbout, LogFollower, mergeEntries } from '../../format/log-lines';
import { createNameResolver, type NameResolver } from '../../format/name-resolver';
import { formatJson, reportRefusal, type Terminal } from '../command';

export interface LogOptions {
  readonly lines?: string;
  readonly all?: boolean;
  readonly follow?: boolean;
  readonly json?: boolean;
}

type LogReply = Awaited<ReturnType<LocalAgent['log']>>;
type EntryPrinter = (entries: readonly LogEntry[]) => void;

const POLL_MS = 1000;
/**
 * The number of entries fetched per poll. No node writes this many entries in a second, so all older entries
 * have already been printed.
 */
const POLLED_ENTRIES = 500;
const MAX_LINES = 1_000_000;

/**
 * Prints the log, or only the entries about `subject`, which is a PID or a migration ID. With `follow`, the
 * function runs until the process is killed; tests pass `polls` to limit the number of polls.
 */
export async function showLog(
  options: LogOptions,
  terminal: Terminal,
  polls = Infinity,
  subject?: string,
): Promise<number> {
  const lines = options.lines === undefined ? MAX_LINES : Number(options.lines);
  if (!isValidLineCount(lines)) {
    terminal.printError(
      `invalid line count ${JSON.stringify(options.lines)}; use a number from 1 to ${MAX_LINES}`,
    );
    return 2;
  }
  if (subject !== undefined && !/^(\d+|m[0-9a-z]+)$/.test(subject)) {
    terminal.printError(`${JSON.stringify(subject)} is neither a PID nor a migration ID, such as m8kq2x0c1f`);
    return 2;
  }
  const limit = options.lines === undefined || subject !== undefined ? 0 : lines;
  const fetchCount = options.follow === true && limit > 0 ? Math.max(limit, POLLED_ENTRIES) : limit;
  const omitRoutine = options.all !== true && subject === undefined;
  return terminal.withAgent(async (agent) => {
    const [log, nodes] = await Promise.all([agent.log({ last: fetchCount, omitRoutine }), agent.nodes()]);
    if (!log.ok) return reportRefusal(log.error, terminal);
    const names = createNameResolver(nodes.ok ? nodes.value.nodes : [], terminal.readUsers);
    const show: EntryPrinter = (entries) => print(entries, options.json === true, names, terminal);
    const matchesSubject = (entry: LogEntry): boolean => subject === undefined || isAbout(subject, entry);
    show(mergeEntries(log.value.entries).filter(matchesSubject).slice(-lines));
    const warnOfOutages = createOutageWarner(terminal);
    warnOfOutages(log.value.unreachable);
    if (options.follow !== true) return 0;
    const follower = new LogFollower();
    follower.takeNew(log.value.entries);
    const fetchNewest = (): Promise<LogReply> => agent.log({ last: POLLED_ENTRIES, omitRoutine });
    const showNew = ({ entries, unreachable }: LogEntries): void => {
      show(follower.takeNew(entries).filter(matchesSubject));
      warnOfOutages(unreachable);
    };
    await follow(fetchNewest, showNew, terminal, polls);
    return 0;
  });
}

function isValidLineCount(lines: number): boolean {
  return Number.isInteger(lines) && lines >= 1 && lines <= MAX_LINES;
}

// Returns a function that warns about each unreachable node that its previous call did not list.
function createOutageWarner(terminal: Terminal): (unreachable: readonly string[]) => void {
  let previous: readonly string[] = [];
  return (unreachable) => {
    for (const name of unreachable)
      if (!previous.includes(name))
        terminal.printError(`node ${name} did not answer; its log entries are not shown`);
    previous = unreachable;
  };
}

async function follow(
  fetchNewest: () => Promise<LogReply>,
  showNew: (log: LogEntries) => void,
  terminal: Terminal,
  polls: number,
): Promise<void> {
  let isUnreachable = false;
  for (let poll = 0; poll < polls; poll += 1) {
    await terminal.standalone().pause(POLL_MS);
    const log = await fetchNewest();
    if (log.ok) showNew(log.value);
    // Report an outage only once and keep polling. The agent may be restarted at any time, and the new agent
    // continues the log.
    else if (!isUnreachable) terminal.printError(`${log.error.message} (retrying every second)`);
    isUnreachable = !log.ok;
  }
}

function print(entries: readonly LogEntry[], isJson: boolean, names: NameResolver, terminal: Terminal): void {
  if (entries.length === 0) return;
  terminal.print(
    `${entries.map((entry) => (isJson ? formatJson(entry) : formatEntry(entry, names))).join('\n')}\n`,
  );
}
