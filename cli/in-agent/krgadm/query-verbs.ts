// The words of krgadm that ask and print, which the agent can run as well as a process of its own.
import { Argument, type Command } from 'commander';
import type { Terminal } from '../command';
import { newCommand, parseArguments } from '../command-line';
import { showConfig, type ConfigOptions } from './config';
import { showJobs, type JobsOptions } from './jobs';
import { showLog, type LogOptions } from './log';
import { setNodes } from './node-sets';
import { nodesStatus, type NodesOptions } from './nodes';
import { scheduler, why, type SchedulerOptions, type SchedulerVerb } from './scheduler';

type Verb = () => Promise<number>;

/** Takes what a word of the command line asks for, so that reading the arguments stays free of waiting. */
export type SelectVerb = (verb: Verb) => void;

export type AddVerbs = (command: Command, selectVerb: SelectVerb) => void;

/** Runs one word of krgadm. Without arguments it prints the help and succeeds, as it always did. */
export async function runVerb(
  argv: readonly string[],
  terminal: Terminal,
  addVerbs: AddVerbs,
): Promise<number> {
  let chosen: Verb | undefined;
  const command = newCommand('krgadm', 'Look after the cluster.', terminal);
  command.hook('preAction', (_krgadm, subcommand) => rejectForeignOptions(subcommand));
  addVerbs(command, (verb) => {
    chosen = verb;
  });
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? (await chosen?.()) ?? 0;
}

// What another verb would do with it is not done: `cluster reboot --nodes 2` must not reboot all. The description of an
// option begins with the verbs that it is for, if it is not for all.
function rejectForeignOptions(subcommand: Command): void {
  const verbs = subcommand.registeredArguments[0]?.argChoices ?? [];
  const verb = String(subcommand.processedArgs[0]);
  for (const option of subcommand.options) {
    const parts = option.description.split('; ').map((part) => part.split(': ', 1)[0]?.split(', ') ?? []);
    const optionVerbs = parts.flat().filter((name) => verbs.includes(name));
    if (
      optionVerbs.length > 0 &&
      !optionVerbs.includes(verb) &&
      subcommand.getOptionValueSource(option.attributeName()) === 'cli'
    )
      subcommand.error(
        `${option.long} is for ${subcommand.name()} ${optionVerbs.join(', ')}, not for ${verb}`,
      );
  }
}

/** krgadm as the agent runs it: all other words need a process of their own. */
export async function krgadmInAgent(argv: readonly string[], terminal: Terminal): Promise<number> {
  if (!/^(nodes|scheduler|allow|deny|config|why|log|jobs)$/.test(argv[0] ?? '')) terminal.standalone();
  return runVerb(argv, terminal, (command, selectVerb) => {
    addNodesVerb(command, selectVerb, (verb, _node, options) => {
      if (verb !== 'status') terminal.standalone();
      return nodesStatus(options, terminal);
    });
    addScheduler(command, terminal, selectVerb);
    addNodeSets(command, terminal, selectVerb);
    addConfig(command, terminal, selectVerb);
    addDiagnostics(command, terminal, selectVerb);
  });
}

/** `run`: with the node that was named in `options.nodes` too. */
export function addNodesVerb<Options extends NodesOptions>(
  command: Command,
  selectVerb: SelectVerb,
  run: (verb: string, node: string | undefined, options: Options) => Promise<number>,
): void {
  command
    .command('nodes')
    .description(
      'the nodes: status (default), one line for each such as 1:online; add, which waits for some; del, which removes some for good; expel, which empties one; reboot; or wake, which switches some on',
    )
    .addArgument(
      new Argument('[verb]', 'what to do')
        .choices(['status', 'add', 'del', 'expel', 'reboot', 'wake'])
        .default('status'),
    )
    .argument(
      '[node...]',
      'the node to empty, by default this one, or to reboot; those to switch on; of status the only ones shown',
    )
    .option('-n, --nodes <list>', 'status, add, del, wake: these nodes, such as 1,3-5,node7')
    .option('-c, --count <number>', 'add, del: so many nodes')
    .option('-t, --total <number>', 'add, del: until there are so many')
    .option(
      '-l, --long',
      'status: tables with load, speed, memory and moved processes, and what the nodes are made of',
    )
    .option('--json', 'status: for programs, with all that is known of each')
    .option(
      '-a, --all',
      'add: all that are there; del: all but this one; expel: also processes that may not move by themselves',
    )
    .option(
      '-f, --force',
      'del: also a node that is down, or that something cannot leave: what it keeps is lost; reboot: the same',
    )
    .option('--wait <seconds>', 'reboot: how long the machine may take to come back (default: 900)')
    .action((verb: string, names: readonly string[], options: Options) => {
      const node = names.length === 0 ? undefined : names.join(',');
      selectVerb(() => run(verb, node, node === undefined ? options : { nodes: node, ...options }));
    });
}

export function addScheduler(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('scheduler')
    .description(
      'how the nodes decide: show (default); set policy, speed and knobs; or automatic: what moves by itself',
    )
    .addArgument(new Argument('[verb]', 'what to do').choices(['show', 'set', 'automatic']).default('show'))
    .argument(
      '[settings...]',
      'of set: such as policy=mosix or reservation-ms=2000; of automatic: everything (but system services), sessions (what people start in theirs, by cron or at) or opt-in (what has CAN_MIGRATE); default takes one back',
    )
    .option('--node <node>', 'only this node, instead of all')
    .option('--user <name>', 'automatic: only what this user runs')
    .option('--group <name>', 'automatic: only what users of this group run')
    .option('--json', 'show: for programs')
    .action((verb: SchedulerVerb, settings: string[], options: SchedulerOptions) =>
      selectVerb(() => scheduler(verb, settings, options, terminal)),
    );
}

export function addNodeSets(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('allow')
    .description('the only nodes a process, and what it starts from now on, may run on')
    .argument('<pid>', 'the process, by its PID in the cluster')
    .argument('<nodes>', 'such as 1,3-5,node7; all: any node')
    .action((pid: string, nodes: string) => selectVerb(() => setNodes('allow', pid, nodes, terminal)));

  command
    .command('deny')
    .description('nodes a process, and what it starts from now on, may not run on')
    .argument('<pid>', 'the process, by its PID in the cluster')
    .argument('<nodes>', 'such as 1,3-5,node7; none: takes it back')
    .action((pid: string, nodes: string) => selectVerb(() => setNodes('deny', pid, nodes, terminal)));
}

export function addConfig(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('config')
    .description('what the agent of this node goes by, and where each value came from')
    .addArgument(new Argument('[verb]', 'what to do').choices(['show']).default('show'))
    .option('--json', 'for programs')
    .action((_verb: string, options: ConfigOptions) => selectVerb(() => showConfig(options, terminal)));
}

/** Why, the log, and what outlives its machine. */
export function addDiagnostics(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('why')
    .description('why a process is where it is, and what would have to change for it to move')
    .argument('<pid>', 'the process, by its PID in the cluster')
    .action((pid: string) => selectVerb(() => why(pid, terminal)));

  command
    .command('jobs')
    .description(
      'programs that are saved while they run and begun again: where, when, how large, and what they wait for',
    )
    .option('--json', 'for programs')
    .action((options: JobsOptions) => selectVerb(() => showJobs(options, terminal)));

  command
    .command('log')
    .description('what the agents of all nodes decided and did')
    .option('-n, --lines <number>', 'only the newest entries')
    .option('-f, --follow', 'go on printing what is added')
    .option('--json', 'for programs: one object a line')
    .argument('[subject]', 'only what is about a process, by its PID, or about a move, by its id')
    .action((subject: string | undefined, options: LogOptions) =>
      selectVerb(() => showLog(options, terminal, Infinity, subject)),
    );
}
