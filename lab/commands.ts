// The command line of krglab: its subcommands, their options, and what they print.
import { Command } from 'commander';
import { readFileSync } from 'node:fs';
import { readClusterSize } from '../proto/pid';
import { parseRequestedMode, type RequestedMode } from '../proto/migration-mode';
import { execInNode } from './exec';
import { interruptible } from './interruption';
import { checkLabName, treeFile } from './layout';
import { canAssignPidRanges, requireRoot } from './machine';
import { partitionNodes, healAll, healNodes } from './network';
import { killNode } from './node';
import { legacyLabRefusal, unwrap } from './refusal';
import type * as StartModule from './start';
import { findNode, openInit, openLab, type Lab } from './state';
import { describeLab } from './status';
import { stopLab } from './stop';

const DEFAULT_LAB = 'lab';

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
}

/** The whole of krglab; `setStatus` gets the exit status of commands that have one of their own. */
export function buildProgram(setStatus: (status: number) => void): Command {
  const program = withName(new Command('krglab'))
    .description('Virtual nodes on one machine: try a cluster, break it, throw it away.')
    .version(readVersion(), '--version', 'print the version and exit')
    .showSuggestionAfterError(false);
  addLifecycle(program);
  addNodes(program, setStatus);
  addNetwork(program);
  return program;
}

function addLifecycle(program: Command): void {
  withName(program.command('start').description('start the nodes; returns when they see each other'))
    .option('--nodes <n>', 'how many', '3')
    .option('--max-nodes <63|127|255>', 'for how many the cluster is made (default: the smallest that do)')
    .option('--cpus <list>', 'the CPUs they get, one each, in turn (default: all)')
    .option('--balance <on|off>', 'move processes automatically', 'on')
    .option('--dead-after <seconds>', 'take a silent node for dead after so long (default: 60)')
    .option(
      '--mode <mode>',
      'how memory travels in moves that do not say it: auto, copy, postcopy or precopy (default: auto)',
    )
    .option(
      '--clock-offset <seconds>',
      'how far the uptime of each node is ahead of the one before, or a list, one for each',
      '0',
    )
    .option(
      '--bare',
      'as machines are before krg: their own /etc and /var/lib, no cluster, no krgd; try krgadm init and join',
    )
    .option(
      '--disks <own|shared>',
      "whether each node has a disk of its own, with the machine's files as they are now, or all share the machine's",
      'own',
    )
    .option(
      '--root <node=directory>',
      'give a node the files of another distribution, such as n2=/srv/debian, on a disk of its own; may be repeated',
      (root: string, roots: readonly string[]) => [...roots, root],
      [],
    )
    .option(
      '--share <node=directory>',
      'let a node use a directory of the machine itself beside its own disk, such as n1=/home/me; may be repeated',
      (share: string, shares: readonly string[]) => [...shares, share],
      [],
    )
    .option(
      '--systemd',
      'boot the system in the --root of each node, as separate machines do; nothing of krg is there',
    )
    .option('--no-agent', 'namespaces only, without krgd')
    .action(async (flags: StartFlags) => {
      await start(labName(program, flags), flags);
    });
  withName(program.command('status').description('show the nodes')).action((flags: NameOption) => {
    printLine(describeLab(open(program, flags)));
  });
  withName(program.command('stop').description('end all nodes and remove every trace')).action(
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
      if (command.length === 0)
        throw legacyLabRefusal('bad-input', 'what to run is missing; write exec NODE -- COMMAND');
      setStatus(await execInNode(open(program, flags), node, command));
    });
  withName(program.command('kill').description('power loss: everything in the node is gone at once'))
    .argument('<node>')
    .action(async (name: string, flags: NameOption) => {
      const lab = open(program, flags);
      const node = findNode(lab, name);
      openInit(lab, node);
      await killNode(lab, node);
    });
  withName(program.command('boot').description('start a node that is down, empty as after a reboot'))
    .argument('<node>')
    .action(async (name: string, flags: NameOption) => {
      const lab = open(program, flags);
      const { restartNode } = await loadStart();
      await interruptible((signal) => restartNode(lab, findNode(lab, name), signal));
    });
}

function addNetwork(program: Command): void {
  withName(program.command('partition').description('lose all packets between two nodes'))
    .argument('<node>')
    .argument('<node>')
    .option('--one-way', 'only those from the first to the second')
    .action((from: string, to: string, flags: NameOption & { oneWay?: boolean }) => {
      partitionNodes(open(program, flags), from, to, flags.oneWay === true);
    });
  withName(program.command('heal').description('end a partition, or all'))
    .argument('[node]')
    .argument('[node]')
    .action((from: string | undefined, to: string | undefined, flags: NameOption) => {
      const lab = open(program, flags);
      if (from === undefined) healAll(lab);
      else if (to === undefined)
        throw legacyLabRefusal(
          'bad-input',
          `heal takes two nodes or none; the other end of ${from} is missing`,
        );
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
  };
  const { startLab } = await loadStart();
  const lab = await interruptible((signal) => startLab(name, options, signal));
  if (!canAssignPidRanges()) {
    process.stderr.write(
      'krglab: kernel.pid_max belongs to the whole machine before Linux 6.14 and is too low for PIDs that ' +
        'tell their node; "sysctl kernel.pid_max=4194304" raises it\n',
    );
  }
  printLine(describeLab(lab));
}

function secondsOf(text: string): number {
  return /^[1-9]\d{0,4}$/.test(text)
    ? Number(text)
    : badFlag('--dead-after', text, 'a whole number of seconds from 1');
}

function modeOf(text: string): RequestedMode {
  const mode = parseRequestedMode(text);
  return mode.ok ? mode.value : badFlag('--mode', text, 'auto, copy, postcopy or precopy');
}

// Certificates take longer to load than all of krglab exec takes to run.
async function loadStart(): Promise<typeof StartModule> {
  return import('./start.js');
}

function badFlag(flag: string, value: string, expected: string): never {
  throw legacyLabRefusal('bad-input', `${flag} ${value}: wanted ${expected}`);
}

// Before or after the subcommand; the later one counts.
function withName(command: Command): Command {
  return command.option('--name <lab>', `which lab (default: ${DEFAULT_LAB})`);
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
