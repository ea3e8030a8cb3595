// krgps: lists the processes of the whole cluster, in the style of ps(1).
import type { Command } from 'commander';
import type {
  ListRequest,
  Process__Output as Process,
  ProcessList__Output as ProcessList,
} from '../../proto';
import { ok, type Result } from '../../proto/errors';
import type { LocalAgent } from './agent-client';
import {
  DEFAULT_COLUMNS,
  parseColumnList,
  parseSortKeys,
  sortProcesses,
  type SortKey,
} from '../format/column-list';
import { collect, newCommand, parseArguments } from './command-line';
import { parsePidList } from './arguments/pid-list';
import { selectPids, fillColumns } from './ps-output';
import { createNameResolver, type NameResolver } from '../format/name-resolver';
import { PROCESS_COLUMNS, stayReason, withShortReason, type ProcessColumn } from '../format/process-columns';
import { processJson } from '../format/process-json';
import { layoutTable } from '../format/table';
import { printJson, reportRefusal, type Terminal } from './command';
import { NumberMap } from '../../proto/number-set';

/**
 * `KRGPS_OPTION` matches the options that krgps implements. `PS_OPTION` matches additional options that krgps
 * passes to the real ps.
 */
const KRGPS_OPTION =
  /^(-[op].*|--(format|pid|sort)(=.*)?|--no-headers|--all|-w|--wide|-e|-A|--every|-h|--help|--version|--json)$/;
const PS_OPTION = /^(-[aCdfFGgHjNsTtUux].*|--(user|User|group|Group|ppid|quick-pid|tty|sid|deselect)(=.*)?)$/;

interface Options {
  readonly format: readonly string[];
  readonly pid: readonly string[];
  readonly headers: boolean;
  readonly json?: boolean;
  readonly sort?: string;
  readonly wide?: boolean;
  readonly all?: boolean;
}

interface ListOptions {
  readonly columns: readonly ProcessColumn[];
  readonly json: boolean;
  readonly sort: readonly SortKey[];
  readonly pids: readonly number[];
  readonly headers: boolean;
  readonly wide: boolean;
  /** Whether to omit krg's own processes, including this command. */
  readonly hidesKrg: boolean;
  /** Whether the CANTMOVE column, if present, shows one word instead of the whole reason. */
  readonly hasShortReasons: boolean;
  /** Options with which the real ps selects processes. Empty means all processes. */
  readonly psSelectors: readonly string[];
}

interface Listing {
  readonly processes: readonly Process[];
  readonly unreachable: readonly string[];
  readonly names: NameResolver;
}

/**
 * Lists the processes. Returns exit status 0 on success, 1 if `-p` matched nothing or the agent did not
 * respond, and 2 for invalid arguments.
 */
export async function krgps(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = krgpsCommand('krgps', terminal);
  const { krgpsArgs, psArgs } = splitArguments(argv);
  const done = parseArguments(command, krgpsArgs, terminal);
  if (done !== undefined) return done;
  const listOptions = parseListOptions(command.opts<Options>(), psArgs, terminal);
  if (!listOptions.ok) return reportRefusal(listOptions.error, terminal);
  const listing = await terminal.withAgent((agent) => fetchListing(agent, listOptions.value, terminal));
  return listing.ok
    ? show(listing.value, listOptions.value, terminal)
    : reportRefusal(listing.error, terminal);
}

/** Declares the options of krgps. `name` is krgps or mps. */
export function krgpsCommand(name: string, terminal: Terminal): Command {
  return newCommand(name, 'List the processes of the whole cluster.', terminal)
    .option('-o, --format <columns>', 'columns to show, such as pid,node,args or pid=ID,node=', collect, [])
    .option('-p, --pid <pids>', 'only these PIDs', collect, [])
    .option('--no-headers', 'do not print the header line')
    .option('--sort <columns>', 'columns to sort by, - for largest first, such as node,-time')
    .option('-w, --wide', 'show whole reasons, and do not truncate lines to the terminal width')
    .option('--all', "also list krg's own processes (implied by -o and -p)")
    .option('--json', 'print JSON, with the values of all columns unless -o selects some')
    .option('-e, --every', 'all processes (the default; accepted for compatibility with ps)')
    .option('-A', 'same as -e')
    .addHelpText(
      'after',
      `\nOther options, such as -ef and aux, are those of ps(1).\n\nColumns: ${PROCESS_COLUMNS.map((column) => column.key).join(', ')}`,
    );
}

// Separates krgps's own options from options for the real ps. A command line with ps options reaches this
// code only if a krg-specific column is requested; otherwise the real ps handles the whole command (see
// native/commands/proc-view/needs.c).
function splitArguments(argv: readonly string[]): { krgpsArgs: string[]; psArgs: string[] } {
  const krgpsArgs: string[] = [];
  const psArgs: string[] = [];
  for (let index = 0; index < argv.length; index += 1) {
    const arg = argv[index] ?? '';
    const isKrgpsOption = KRGPS_OPTION.test(arg);
    (isKrgpsOption ? krgpsArgs : psArgs).push(arg);
    if (isKrgpsOption && /^(-o|-p|--format|--pid|--sort)$/.test(arg) && argv[index + 1] !== undefined)
      krgpsArgs.push(argv[(index += 1)] ?? '');
  }
  return psArgs.some((arg) => PS_OPTION.test(arg))
    ? { krgpsArgs, psArgs }
    : { krgpsArgs: [...argv], psArgs: [] };
}

/** Without -o, the JSON output has all columns instead of the default ones. */
const selectedColumns = (options: Options, parsed: ListOptions['columns']): ListOptions['columns'] =>
  options.json === true && options.format.length === 0 ? PROCESS_COLUMNS : parsed;

// Repeating a column multiplies the time to format a listing, for which the agent charges only by its size.
const hasRepeats = (columns: readonly ProcessColumn[]): boolean =>
  new Set(columns.map(({ key }) => key)).size < columns.length;

function parseListOptions(
  options: Options,
  psSelectors: readonly string[],
  terminal: Terminal,
): Result<ListOptions> {
  const isDefaultFormat = options.format.length === 0;
  const columns = parseColumnList(isDefaultFormat ? [DEFAULT_COLUMNS] : options.format);
  if (!columns.ok) return columns;
  const sort = options.sort === undefined ? ok([]) : parseSortKeys(options.sort);
  if (!sort.ok) return sort;
  if ([columns.value, sort.value.map(({ column }) => column)].some(hasRepeats)) terminal.standalone();
  const pids = options.pid.length > 0 ? parsePidList(options.pid) : ok([]);
  if (!pids.ok) return pids;
  return ok({
    columns: selectedColumns(options, columns.value),
    json: options.json === true,
    sort: sort.value,
    pids: pids.value,
    headers: options.headers,
    wide: options.wide === true,
    hidesKrg: isDefaultFormat && options.all !== true && pids.value.length + psSelectors.length === 0,
    hasShortReasons: options.wide !== true && (isDefaultFormat || terminal.columns !== undefined),
    psSelectors,
  });
}

const uses = (listOptions: ListOptions, ...keys: readonly string[]): boolean =>
  [...listOptions.columns, ...listOptions.sort.map((key) => key.column)].some((column) =>
    keys.includes(column.key),
  );

async function fetchListing(
  agent: LocalAgent,
  listOptions: ListOptions,
  terminal: Terminal,
): Promise<Result<Listing>> {
  // Request the reasons why processes cannot migrate only if a column needs them, because the agents must
  // inspect every descriptor of every process to find the reasons.
  const request = { pids: [...listOptions.pids], withReasons: uses(listOptions, 'cantmove'), node: 0 };
  const [list, nodes] = await Promise.all([
    uses(listOptions, 'ckpt') ? listWithCheckpointAges(agent, request) : agent.listProcesses(request),
    uses(listOptions, 'node', 'home', 'allow', 'deny') ? agent.nodes() : undefined,
  ]);
  if (!list.ok) return list;
  const filled = fillColumns(
    [...listOptions.columns, ...listOptions.sort.map(({ column }) => column)],
    terminal,
  );
  if (!filled.ok) return filled;
  const chosen =
    listOptions.psSelectors.length === 0 ? undefined : selectPids(listOptions.psSelectors, terminal);
  if (chosen?.ok === false) return chosen;
  const processes = list.value.processes
    .filter(({ pid }) => chosen?.value.includes(pid) ?? true)
    .filter(({ pid, isKrg }) => !(listOptions.hidesKrg && (isKrg || pid === terminal.pid)));
  // If the node list is unavailable, show node IDs instead of names rather than failing the whole listing.
  const names = createNameResolver(nodes?.ok === true ? nodes.value.nodes : [], terminal.readUsers);
  return ok({ ...list.value, processes, names });
}

// Lists the processes with the age of each process's last checkpoint. The ages come from the job list,
// because the home node tracks a job's checkpoints wherever the job runs.
async function listWithCheckpointAges(agent: LocalAgent, request: ListRequest): Promise<Result<ProcessList>> {
  const [list, jobs] = await Promise.all([agent.listProcesses(request), agent.jobs()]);
  if (!jobs.ok && jobs.error.code === 'agent-call-denied') return list; // a rootless agent has no jobs
  if (!list.ok || !jobs.ok) return jobs.ok ? list : jobs;
  // Unrelated processes can have the PIDs of a pending job.
  const started = jobs.value.jobs.filter(({ state }) => state !== 'pending');
  const ages = started.flatMap(({ treePids, checkpointAgeMs }) =>
    treePids.map((pid) => [pid, checkpointAgeMs] as const),
  );
  const ageByPid = new NumberMap(ages);
  const processes = list.value.processes.map((process) => ({
    ...process,
    checkpointAgeMs: ageByPid.get(process.pid) ?? 0,
  }));
  return ok({ ...list.value, processes });
}

function show(listing: Listing, listOptions: ListOptions, terminal: Terminal): number {
  const { names } = listing;
  const processes = sortProcesses(listing.processes, listOptions.sort, names);
  const columns = listOptions.hasShortReasons
    ? listOptions.columns.map(withShortReason)
    : listOptions.columns;
  const rows = processes.map((process) => columns.map((column) => column.text(process, names)));
  const lines = layoutTable(columns, rows, {
    headers: listOptions.headers,
    ...(terminal.columns === undefined || listOptions.wide ? {} : { maxWidth: terminal.columns }),
  });
  if (listOptions.json)
    printJson(
      processes.map((process) => processJson(process, names, listOptions.columns)),
      terminal,
    );
  else if (lines.length > 0) terminal.print(`${lines.join('\n')}\n`);
  if (needsReasonHint(processes, listOptions, terminal))
    terminal.warn('To explain a CANTMOVE code, run `krgadm why PID` or `krgps -w`.\n');
  for (const name of listing.unreachable)
    terminal.printError(`node ${name} did not answer; its processes are not listed`);
  return listOptions.pids.length > 0 && processes.length === 0 ? 1 : 0;
}

// The hint is for a reader at a terminal who sees at least one abbreviated reason.
function needsReasonHint(
  processes: readonly Process[],
  listOptions: ListOptions,
  terminal: Terminal,
): boolean {
  return (
    terminal.columns !== undefined &&
    listOptions.headers &&
    !listOptions.json &&
    listOptions.hasShortReasons &&
    listOptions.columns.some(({ key }) => key === 'cantmove') &&
    processes.some((process) => stayReason(process) !== '')
  );
}
