// The command line of krglab, which runs a cluster of virtual nodes (sets of Linux namespaces) on one
// machine. Defines the subcommands, their options and their output.
import { Command } from 'commander';
import { readFileSync } from 'node:fs';
import { refusal } from '../proto/errors';
import { readClusterSize } from '../proto/pid';
import { parseRequestedMode, type RequestedMode } from '../proto/migration-mode';
import { execInNode } from './exec';
import { interruptible } from './interruption';
import { checkLabName, treeFile } from './layout';
import { canAssignPidRanges, requireRoot } from './machine';
import { partitionNodes, healAll, healNodes } from './network';
import { killNode } from './node';
import { LabRefusal, unwrap } from './refusal';
import type * as StartModule from './start';
import { findNode, openInit, openLab, type Lab } from './state';
import { describeLab, labJson } from './status';
import { stopLab } from './stop';

const DEFAULT_LAB = 'lab';
const MAX_LATENCY_MS = 100;

interface NameOption {
  readonly name?: string;
}
interface StartFlags extends NameOption {
  readonly nodes: string;
  readonly maxNodes?: string;
  readonly cpus?: string;
  readonly balance: string;
  readonly deadAfter?: string;
  readonly mode?: string;
  readonly agent: boolean;
  readonly bare?: boolean;
  readonly systemd?: boolean;
  readonly disks: string;
  readonly root: readonly string[];
  readonly share: readonly string[];
  readonly clockOffset: string;
  readonly latency: string;
}

/** Builds the krglab command. `setStatus` receives the exit status of the command that `krglab exec` runs. */
export function buildProgram(setStatus: (status: number) => void): Command {
  const program = withName(new Command('krglab'))
    .description('Run a disposable cluster of virtual nodes on one machine, and inject faults.')
    .version(`krglab ${readVersion()}`, '--version', 'print the version and exit')
    .helpOption('-h, --help', 'print this help and exit')
    .helpCommand(false)
    .showSuggestionAfterError(false);
  addLifecycle(program);
  addNodes(program, setStatus);
  addNetwork(program);
  return program;
}

function addLifecycle(program: Command): void {
  withName(program.command('start').description('start the nodes and wait until they are connected'))
    .option('--nodes <n>', 'number of nodes', '3')
    .option('--max-nodes <63|127|255>', 'maximum cluster size (default: the smallest that fits)')
    .option('--cpus <list>', 'CPUs to assign round-robin, one per node (default: all)')
    .option('--balance <on|off>', 'automatic load balancing', 'on')
    .option('--latency <delay>', 'one-way delay between any two nodes, such as 1ms or 100us', '0')
    .option('--dead-after <seconds>', 'declare an unresponsive node dead after this time (default: 60)')
    .option(
      '--mode <mode>',
      'default memory transfer mode for migrations: auto, copy, postcopy or precopy (default: auto)',
    )
    .option(
      '--clock-offset <seconds>',
      'uptime offset between consecutive nodes, or a list with one offset per node',
      '0',
    )
    .option(
      '--bare',
      'start unconfigured nodes (private /etc and /var/lib, no krgd), for trying krgadm init and join',
    )
    .option(
      '--disks <own|shared>',
      "own: each node gets a private copy of this machine's files; shared: all nodes use this machine's files",
      'own',
    )
    .option(
      '--root <node=directory>',
      'use a directory as the root file system of a node, such as n2=/srv/debian; may be repeated',
      (root: string, roots: readonly string[]) => [...roots, root],
      [],
    )
    .option(
      '--share <node=directory>',
      'share a directory of this machine with a node that has its own disk, such as n1=/home/me; may be repeated',
      (share: string, shares: readonly string[]) => [...shares, share],
      [],
    )
    .option('--systemd', 'boot systemd from the --root of each node, without krg installed')
    .option('--no-agent', 'namespaces only, without krgd')
    .action(async (flags: StartFlags) => {
      await start(labName(program, flags), flags);
    });
  withName(program.command('status').description('show the nodes'))
    .option('--json', 'print JSON')
    .action((flags: NameOption & { json?: boolean }) => {
      const lab = open(program, flags);
      printLine(flags.json === true ? JSON.stringify(labJson(lab), undefined, 2) : describeLab(lab));
    });
  withName(program.command('stop').description('stop all nodes and delete the lab')).action(
    async (flags: NameOption) => {
      await stopLab(labName(program, flags));
    },
  );
}

function addNodes(program: Command, setStatus: (status: number) => void): void {
  withName(program.command('exec').description('run a command in a node'))
    .usage('[--name LAB] NODE -- COMMAND [ARGUMENT...]')
    .argument('<node>')
    .argument('[command...]')
    .action(async (node: string, command: string[], flags: NameOption) => {
      if (command.length === 0) throw new LabRefusal(refusal('lab-command-missing'));
      setStatus(await execInNode(open(program, flags), node, command));
    });
  withName(program.command('kill').description('simulate a power failure: kill all processes of a node'))
    .argument('<node>')
    .action(async (name: string, flags: NameOption) => {
      const lab = open(program, flags);
      const node = findNode(lab, name);
      openInit(lab, node);
      await killNode(lab, node);
    });
  withName(program.command('boot').description('boot a node that is down'))
    .argument('<node>')
    .action(async (name: string, flags: NameOption) => {
      const lab = open(program, flags);
      const { restartNode } = await loadStart();
      await interruptible((signal) => restartNode(lab, findNode(lab, name), signal));
    });
}

function addNetwork(program: Command): void {
  withName(program.command('partition').description('drop all packets between two nodes'))
    .argument('<node>')
    .argument('<node>')
    .option('--one-way', 'drop only packets from the first node to the second')
    .action((from: string, to: string, flags: NameOption & { oneWay?: boolean }) => {
      partitionNodes(open(program, flags), from, to, flags.oneWay === true);
    });
  withName(program.command('heal').description('remove the partition between two nodes, or all partitions'))
    .argument('[node]')
    .argument('[node]')
    .action((from: string | undefined, to: string | undefined, flags: NameOption) => {
      const lab = open(program, flags);
      if (from === undefined) healAll(lab);
      else if (to === undefined) throw new LabRefusal(refusal('lab-heal-needs-two-nodes', { node: from }));
      else healNodes(lab, from, to);
    });
}

async function start(name: string, flags: StartFlags): Promise<void> {
  const options = {
    nodes: /^\d+$/.test(flags.nodes) ? Number(flags.nodes) : badFlag('--nodes', flags.nodes, 'a number'),
    size: flags.maxNodes === undefined ? undefined : unwrap(readClusterSize(flags.maxNodes)),
    cpus: flags.cpus,
    balance:
      flags.balance === 'on' || (flags.balance !== 'off' && badFlag('--balance', flags.balance, 'on or off')),
    agent: flags.agent,
    bare: flags.bare === true,
    systemd: flags.systemd === true,
    ownDisks:
      flags.disks === 'own' || (flags.disks !== 'shared' && badFlag('--disks', flags.disks, 'own or shared')),
    roots: flags.root,
    shares: flags.share,
    deadAfterS: flags.deadAfter === undefined ? undefined : secondsOf(flags.deadAfter),
    mode: flags.mode === undefined ? undefined : modeOf(flags.mode),
    clockOffset: flags.clockOffset,
    latencyUs: microsecondsOf(flags.latency),
  };
  const { startLab } = await loadStart();
  const lab = await interruptible((signal) => startLab(name, options, signal));
  if (!canAssignPidRanges()) {
    process.stderr.write(
      'krglab: kernel.pid_max is too low for per-node PID ranges, and is system-wide before Linux 6.14. ' +
        'Raise it with "sysctl kernel.pid_max=4194304".\n',
    );
  }
  printLine(describeLab(lab));
}

function secondsOf(text: string): number {
  return /^[1-9]\d{0,4}$/.test(text)
    ? Number(text)
    : badFlag('--dead-after', text, 'a whole number of seconds from 1 to 99999');
}

function microsecondsOf(text: string): number {
  if (text === '0') return 0;
  const [, number, unit] = /^(\d*\.?\d+)(ms|us)$/.exec(text) ?? [];
  const microseconds = Math.round(Number(number) * (unit === 'ms' ? 1000 : 1));
  return microseconds <= MAX_LATENCY_MS * 1000
    ? microseconds
    : badFlag('--latency', text, `a delay of up to ${MAX_LATENCY_MS}ms with its unit, such as 1ms or 100us`);
}

function modeOf(text: string): RequestedMode {
  const mode = parseRequestedMode(text);
  return mode.ok ? mode.value : badFlag('--mode', text, 'auto, copy, postcopy or precopy');
}

// Loads start.ts lazily, because loading its certificate code takes longer than a whole `krglab exec`.
async function loadStart(): Promise<typeof StartModule> {
  return import('./start.js');
}

function badFlag(flag: string, value: string, expected: string): never {
  throw new LabRefusal(refusal('lab-invalid-option', { option: flag, value, expected }));
}

// Adds --name, which is accepted before or after the subcommand. The option after the subcommand wins.
function withName(command: Command): Command {
  return command.option('--name <lab>', `lab name (default: ${DEFAULT_LAB})`);
}

function labName(program: Command, flags: NameOption): string {
  const name = checkLabName(flags.name ?? program.opts<NameOption>().name ?? DEFAULT_LAB);
  requireRoot();
  return name;
}

function open(program: Command, flags: NameOption): Lab {
  return openLab(labName(program, flags));
}

function readVersion(): string {
  return (JSON.parse(readFileSync(treeFile('package.json'), 'utf8')) as { version: string }).version;
}

function printLine(text: string): void {
  process.stdout.write(`${text}\n`);
}
