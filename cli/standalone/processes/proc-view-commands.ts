// The parts of krgtop, krgpgrep and krgpstree that top, pgrep and pstree cannot provide: the help, the version
// and `--json`. krg-proc-view (native/commands/proc-view/main.c) executes this code for these options only.
import type { Command } from 'commander';
import { ok, type Result } from '../../../proto/errors';
import { PROCESS_COLUMNS } from '../../format/process-columns';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import { answerHelp, newCommand, parseArguments } from '../../in-agent/command-line';
import { krgps } from '../../in-agent/krgps';
import { runInProcView } from '../standalone-features';

/** Matches pgrep's -c and -d, also after other flags. With these options, pgrep prints no list of PIDs. */
const COUNT_OR_DELIMITER = /^(-[aAfilLnovwx]*[cd]|--cou|--d)/;

interface ListedProcess {
  readonly pid: number;
  readonly ppid: number;
  readonly uid: number;
}

/** Declares the options that krg adds to top. `name` is krgtop or mtop. */
export function krgtopCommand(name: string, terminal: Terminal): Command {
  return newCommand(name, 'Monitor the processes of all nodes with top.', terminal)
    .usage('[options] [top option...]')
    .option('--htop', 'run htop instead of top; must be the first option')
    .option('--json', 'print the processes once as JSON, busiest first; accepts no option of top')
    .addHelpText('after', '\nAll other options are those of top(1); see top -h.');
}

/** Prints the help or the version, or else all processes as JSON. */
export async function krgtop(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = krgtopCommand('krgtop', terminal);
  const done = answerHelp(command, argv, terminal) ?? parseArguments(command, argv, terminal);
  return done ?? printListing(terminal, ['--sort=-load'], (processes) => processes);
}

/** Prints the help or the version, or else the matching processes as JSON, with the exit status of pgrep. */
export async function krgpgrep(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand('krgpgrep', 'Find processes on all nodes with pgrep.', terminal)
    .usage('[options] [pgrep option...] [pattern]')
    .option('--json', 'print the matching processes as JSON, with the keys of krgps')
    .addHelpText('after', '\nAll other options are those of pgrep(1); see pgrep --help.');
  const done = answerHelp(command, argv, terminal);
  if (done !== undefined) return done;
  const selectors = argv.filter((_, index) => index !== argv.indexOf('--json'));
  if (selectors.some((arg) => COUNT_OR_DELIMITER.test(arg))) {
    terminal.printError('--json cannot be combined with --count or --delimiter; see krgpgrep --help');
    return 2;
  }
  const { status, stdout, stderr } = runInProcView('krgpgrep', selectors);
  terminal.warn(stderr ?? '');
  // pgrep exits with status 1 and no message if no process matches.
  if (status !== 0 && (status !== 1 || stderr !== '')) return status ?? 1;
  const pids = new Set(stdout.split('\n').map((line) => Number.parseInt(line, 10)));
  pids.delete(terminal.pid); // pgrep never reports itself
  let count = 0;
  const listStatus = await printListing(terminal, [], (processes) => {
    const matches = processes.filter(({ pid }) => pids.has(pid));
    count = matches.length;
    return matches;
  });
  return listStatus || (count > 0 ? 0 : 1);
}

/** Prints the help or the version, or else the process trees as JSON. */
export async function krgpstree(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand('krgpstree', 'Show the processes of all nodes as a tree, with pstree.', terminal)
    .helpOption('--help', 'print this help and exit') // -h is pstree's option for highlighting
    .usage('[options] [pstree option...] [pid|user]')
    .argument('[pid|user]', 'show only the tree of this process, or the trees of this user')
    .option('--json', 'print the trees as JSON; accepts no option of pstree')
    .addHelpText('after', '\nAll other options are those of pstree(1).');
  const done = answerHelp(command, argv, terminal) ?? parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const isSelected = parseRootSelector(command.args[0], terminal);
  if (!isSelected.ok) return reportRefusal(isSelected.error, terminal);
  return printListing(terminal, [], (processes) => buildTrees(processes, isSelected.value));
}

type Selector = (process: ListedProcess) => boolean;

function parseRootSelector(text: string | undefined, terminal: Terminal): Result<Selector> {
  if (text === undefined) return ok(() => true);
  if (/^\d+$/.test(text)) return ok(({ pid }) => pid === Number(text));
  const uids = terminal.standalone().parseUsers(text);
  return uids.ok ? ok(({ uid }) => uids.value.includes(uid)) : uids;
}

/**
 * Returns the topmost selected processes, each with its descendants under the key `children`. Every process
 * appears at most once, even if the nodes report parents that form a cycle.
 */
export function buildTrees(processes: readonly ListedProcess[], isSelected: Selector): object[] {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const childrenOf = new Map<number, ListedProcess[]>();
  for (const process of byPid.values()) {
    const parent = byPid.has(process.ppid) ? process.ppid : -1;
    const siblings = childrenOf.get(parent) ?? [];
    siblings.push(process);
    childrenOf.set(parent, siblings);
  }
  const treeOf = (process: ListedProcess): object => ({
    ...process,
    children: (childrenOf.get(process.pid) ?? []).map(treeOf),
  });
  const selectedBelow = (parent: number): object[] =>
    (childrenOf.get(parent) ?? []).flatMap((child) =>
      isSelected(child) ? [treeOf(child)] : selectedBelow(child.pid),
    );
  return selectedBelow(-1);
}

// Runs `krgps --json` for all processes, and prints the result of `transform` instead of the list.
async function printListing(
  terminal: Terminal,
  options: readonly string[],
  transform: (processes: readonly ListedProcess[]) => unknown,
): Promise<number> {
  const columns = PROCESS_COLUMNS.map(({ key }) => key).join(',');
  let text = '';
  const status = await krgps(['--json', '-o', columns, ...options], {
    ...terminal,
    print: (part) => void (text += part),
  });
  if (status === 0) printJson(transform(JSON.parse(text) as ListedProcess[]), terminal);
  return status;
}
