// Defines the krgadm subcommands (verbs) that can run either inside the agent or in a standalone krgadm
// process (cli/standalone/krgadm). Of the `nodes` actions, only `status` runs inside the agent.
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

/**
 * Records the action that the command line selects. The action runs after parsing, so that parsing stays
 * synchronous.
 */
export type SelectVerb = (verb: Verb) => void;

export type AddVerbs = (command: Command, selectVerb: SelectVerb) => void;

/**
 * Parses the arguments, runs the selected krgadm verb, and returns the exit status. Without arguments, prints
 * the help and succeeds.
 */
export async function runVerb(
  argv: readonly string[],
  terminal: Terminal,
  addVerbs: AddVerbs,
): Promise<number> {
  let chosen: Verb | undefined;
  const command = newCommand('krgadm', 'Administer the cluster.', terminal);
  command.hook('preAction', (_krgadm, subcommand) => rejectForeignOptions(subcommand));
  addVerbs(command, (verb) => {
    chosen = verb;
  });
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? (await chosen?.()) ?? 0;
}

// Rejects an option that belongs to a different verb, instead of ignoring the option: `cluster reboot --nodes
// 2` must not reboot all nodes. If an option applies to only some verbs, its help text starts with their
// names, as in `add, del: ...`. This function parses that prefix.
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

/**
 * The entry point of krgadm inside the agent. Any verb that is not defined in this file, and any `nodes`
 * action other than `status`, makes the command rerun in its own process.
 */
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

/**
 * Registers `krgadm nodes`. Nodes given as positional arguments are passed to `run` in `node`, and also in
 * `options.nodes` unless `--nodes` is given.
 */
export function addNodesVerb<Options extends NodesOptions>(
  command: Command,
  selectVerb: SelectVerb,
  run: (verb: string, node: string | undefined, options: Options) => Promise<number>,
): void {
  command
    .command('nodes')
    .description(
      'manage nodes: status (default), add (wait for nodes), del (remove permanently), expel (drain), reboot, or wake (power on)',
    )
    .addArgument(
      new Argument('[verb]', 'the action')
        .choices(['status', 'add', 'del', 'expel', 'reboot', 'wake'])
        .default('status'),
    )
    .argument('[node...]', 'the nodes to show, drain (default: this node), reboot or wake')
    .option('-n, --nodes <list>', 'status, add, del, wake: these nodes, such as 1,3-5,node7')
    .option('-c, --count <number>', 'add, del: number of nodes to add or remove')
    .option('-t, --total <number>', 'add, del: number of nodes to end up with')
    .option('-l, --long', 'status: show load, speed, memory, migrated processes and hardware')
    .option('--json', 'status: print all details as JSON')
    .option(
      '-a, --all',
      'add: all available nodes; del: all other nodes; expel: include processes excluded from automatic migration',
    )
    .option(
      '-f, --force',
      'del, reboot: proceed even if the node is down or cannot be drained; its remaining processes are lost',
    )
    .option('--wait <seconds>', 'reboot: timeout for the node to come back online (default: 900)')
    .action((verb: string, names: readonly string[], options: Options) => {
      const node = names.length === 0 ? undefined : names.join(',');
      selectVerb(() => run(verb, node, node === undefined ? options : { nodes: node, ...options }));
    });
}

/** Registers `krgadm scheduler`. */
export function addScheduler(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('scheduler')
    .description(
      'scheduler settings: show (default), set (policy, speed and tunables), or automatic (which processes migrate automatically)',
    )
    .addArgument(new Argument('[verb]', 'the action').choices(['show', 'set', 'automatic']).default('show'))
    .argument(
      '[settings...]',
      'set: NAME=VALUE, such as policy=mosix or reservation-ms=2000; automatic: everything (except system services), sessions (login sessions, cron and at) or opt-in (processes with CAN_MIGRATE); the value default resets a setting',
    )
    .option('--node <node>', 'only this node, instead of all')
    .option('--user <name>', 'automatic: only processes of this user')
    .option('--group <name>', 'automatic: only processes of members of this group')
    .option('--json', 'show: print JSON')
    .action((verb: SchedulerVerb, settings: string[], options: SchedulerOptions) =>
      selectVerb(() => scheduler(verb, settings, options, terminal)),
    );
}

/** Registers `krgadm allow` and `krgadm deny`. */
export function addNodeSets(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('allow')
    .description('restrict a process and its future children to these nodes')
    .argument('<pid>', 'the cluster-wide PID of the process')
    .argument('<nodes>', 'such as 1,3-5,node7; all: any node')
    .action((pid: string, nodes: string) => selectVerb(() => setNodes('allow', pid, nodes, terminal)));

  command
    .command('deny')
    .description('keep a process and its future children off these nodes')
    .argument('<pid>', 'the cluster-wide PID of the process')
    .argument('<nodes>', 'such as 1,3-5,node7; none: clear the list')
    .action((pid: string, nodes: string) => selectVerb(() => setNodes('deny', pid, nodes, terminal)));
}

/** Registers `krgadm config`. */
export function addConfig(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('config')
    .description('show the configuration of the local agent, and the source of each value')
    .addArgument(new Argument('[verb]', 'the action').choices(['show']).default('show'))
    .option('--json', 'print JSON')
    .action((_verb: string, options: ConfigOptions) => selectVerb(() => showConfig(options, terminal)));
}

/** Registers `krgadm why`, `krgadm jobs` and `krgadm log`. */
export function addDiagnostics(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('why')
    .description('explain why a process runs on its current node, and what would make it migrate')
    .argument('<pid>', 'the cluster-wide PID of the process')
    .action((pid: string) => selectVerb(() => why(pid, terminal)));

  command
    .command('jobs')
    .description('list fault-tolerant jobs with their node, latest checkpoint and status')
    .option('--json', 'print JSON')
    .action((options: JobsOptions) => selectVerb(() => showJobs(options, terminal)));

  command
    .command('log')
    .description('show the event log of all nodes')
    .option('-n, --lines <number>', 'only the newest entries')
    .option('-f, --follow', 'keep printing new entries')
    .option('--json', 'print one JSON object per line')
    .argument('[subject]', 'only entries about this PID or migration ID')
    .action((subject: string | undefined, options: LogOptions) =>
      selectVerb(() => showLog(options, terminal, Infinity, subject)),
    );
}
