// Defines the krgadm subcommands (verbs) that can run either inside the agent or in a standalone krgadm
// process (cli/standalone/krgadm). Of the `nodes` actions, only `status` runs inside the agent.
import { Option, type Command } from 'commander';
import type { JsonOption, Terminal } from '../command';
import { asDefault, newCommand, parseArguments } from '../command-line';
import { showConfig, type ConfigOptions } from './config';
import { showJobs, type JobsOptions } from './jobs';
import { showLog, type LogOptions } from './log';
import { setNodes } from './node-sets';
import { nodesStatus, type NodesOptions } from './nodes';
import { showCpuCount } from './nproc';
import { reclaim, type ReclaimOptions } from './reclaim';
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
  addVerbs(command, (verb) => {
    chosen = verb;
  });
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? (await chosen?.()) ?? 0;
}

/**
 * The entry point of krgadm inside the agent. Any verb that is not defined in this file, and any `nodes`
 * action other than `status`, makes the command rerun in its own process.
 */
export async function krgadmInAgent(argv: readonly string[], terminal: Terminal): Promise<number> {
  if (!/^(nodes|reclaim|scheduler|allow|deny|config|why|log|jobs|nproc)$/.test(argv[0] ?? ''))
    terminal.standalone();
  return runVerb(argv, terminal, (command, selectVerb) => {
    addNodesVerb(command, selectVerb, (verb, _node, options) => {
      if (verb !== 'status') terminal.standalone();
      return nodesStatus(options, terminal);
    });
    addReclaim(command, terminal, selectVerb);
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
  const nodes = command.command('nodes').description('list, add, remove, drain, reboot or wake nodes');
  const addVerb = (verb: string, description: string): Command => {
    const subcommand = nodes.command(verb).description(description);
    return subcommand.action(() => {
      const node = subcommand.args.length === 0 ? undefined : subcommand.args.join(',');
      const options = subcommand.opts<Options>();
      selectVerb(() => run(verb, node, node === undefined ? options : { nodes: node, ...options }));
    });
  };
  const addListVerb = (verb: string, description: string): Command =>
    addVerb(verb, description)
      .argument('[node...]', 'the same as --nodes')
      .option('-n, --nodes <nodes>', 'these nodes, such as 1,3-5,node7');

  asDefault(addListVerb('status', 'list the nodes and their states'))
    .option('-l, --long', 'also show addresses, speeds and hardware')
    .option('--no-headers', 'do not print the header line')
    .option('--json', 'print all details as JSON');
  addListVerb('add', 'wait until nodes are online; machines join with krgadm join')
    .option('-c, --count <number>', 'wait for this many more nodes')
    .option('-t, --total <number>', 'wait for this many nodes in total')
    .option('-a, --all', 'all available nodes');
  addListVerb('del', 'drain nodes and remove them permanently')
    .option('-c, --count <number>', 'number of nodes to remove')
    .option('-t, --total <number>', 'number of nodes to keep')
    .option('-a, --all', 'all other nodes')
    .option('-f, --force', 'remove a node that is down or cannot be drained; guests may be lost');
  addVerb('expel', 'drain a node: migrate its processes to other nodes')
    .argument('[node]', 'the node to drain (default: this node)')
    .option('-a, --all', 'include processes that are excluded from automatic migration')
    .addOption(new Option('--guests', 'migrate only the processes of other home nodes').conflicts('all'));
  addVerb('drain', 'save the guests of a node that will go offline, and block new guests')
    .argument('[node]', 'the node to drain (default: this node)')
    .option('--deadline <duration>', 'time until the node goes offline, such as 30s (default: 5min)');
  addVerb('reboot', 'drain another node, reboot it, and return its guests')
    .argument('<node>', 'the node to reboot')
    .option('-f, --force', 'reboot even if the node cannot be drained; its remaining processes are lost')
    .option('--wait <seconds>', 'timeout for the node to come back online (default: 900)');
  addListVerb('wake', 'power on nodes with Wake-on-LAN');
}

/** Registers `krgadm reclaim`. */
export function addReclaim(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('reclaim')
    .description('send the guests away from your workstation until it is idle again')
    .option('--for <duration>', 'accept no guests for at least this long, such as 8h')
    .addOption(new Option('--cancel', 'end the reclaim').conflicts('for'))
    .action((options: ReclaimOptions) => selectVerb(() => reclaim(options, terminal)));
}

/** Registers `krgadm scheduler`. */
export function addScheduler(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const group = command.command('scheduler').description('show or change the scheduler settings');
  const addVerb = (verb: SchedulerVerb, description: string): Command => {
    const subcommand = group.command(verb).description(description);
    return subcommand
      .option('--node <node>', 'only this node, instead of all')
      .action(() =>
        selectVerb(() => scheduler(verb, subcommand.args, subcommand.opts<SchedulerOptions>(), terminal)),
      );
  };

  asDefault(addVerb('show', 'show the policy, the node speeds and the tunables')).option(
    '--json',
    'print JSON',
  );
  addVerb('set', 'change the policy, a node speed or a tunable').argument(
    '<setting...>',
    'NAME=VALUE, such as policy=mosix or reservation-ms=2000; the value default resets a setting',
  );
  addVerb('automatic', 'choose which processes migrate automatically')
    .argument(
      '<mode>',
      'everything (except system services), sessions (login sessions, cron and at), opt-in (processes with CAN_MIGRATE), or default',
    )
    .option('--user <user>', 'only processes of this user')
    .option('--group <group>', 'only processes of members of this group');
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
  const config = command.command('config').description('show the configuration of the local agent');
  asDefault(config.command('show').description('show each value and its source'))
    .option('--json', 'print JSON')
    .action((options: ConfigOptions) => selectVerb(() => showConfig(options, terminal)));
}

/** Registers `krgadm why`, `krgadm jobs` and `krgadm log`. */
export function addDiagnostics(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('why')
    .description('explain why a process runs on its current node, and what would make it migrate')
    .argument('<pid>', 'the cluster-wide PID of the process')
    .option('--json', 'print JSON')
    .action((pid: string, options: JsonOption) => selectVerb(() => why(pid, options, terminal)));

  command
    .command('jobs')
    .description('list fault-tolerant jobs with their node, latest checkpoint and status')
    .option('--json', 'print JSON')
    .option('--keep-files <pid>', 'restart a waiting job without rolling back its files')
    .action((options: JobsOptions) => selectVerb(() => showJobs(options, terminal)));

  command
    .command('nproc')
    .description("print the number of the cluster's usable CPUs")
    .action(() => selectVerb(() => showCpuCount(terminal)));

  command
    .command('log')
    .description('show the migrations, failures and membership changes of all nodes')
    .option('-a, --all', 'include scheduler decisions and launches')
    .option('-n, --lines <number>', 'only the newest entries')
    .option('-f, --follow', 'keep printing new entries')
    .option('--json', 'print one JSON object per line')
    .argument('[subject]', 'only entries about this PID or migration ID; implies --all')
    .action((subject: string | undefined, options: LogOptions) =>
      selectVerb(() => showLog(options, terminal, Infinity, subject)),
    );
}
