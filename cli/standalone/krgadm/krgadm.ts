// krgadm: the cluster as its administrator sees it, with the words and exit codes of Kerrighed 3.
import type { Command } from 'commander';
import type { Terminal } from '../../in-agent/command';
import {
  addConfig,
  addNodeSets,
  addDiagnostics,
  addScheduler,
  runVerb,
  type SelectVerb,
} from '../../in-agent/krgadm/query-verbs';
import { attach } from './attach';
import { image, type ImageOptions } from './image';
import { install, uninstall, type InstallOptions, type UninstallOptions } from './install';
import { addCluster, addMembership, addNetboot, addNode } from './verbs';

/** Runs one verb. */
export function krgadm(argv: readonly string[], terminal: Terminal): Promise<number> {
  return runVerb(argv, terminal, (command, selectVerb) => {
    addMembership(command, terminal, selectVerb);
    addNetboot(command, terminal, selectVerb);
    addCluster(command, terminal, selectVerb);
    addNode(command, terminal, selectVerb);
    addScheduler(command, terminal, selectVerb);
    addNodeSets(command, terminal, selectVerb);
    addConfig(command, terminal, selectVerb);
    addInstallation(command, terminal, selectVerb);
    addDiagnostics(command, terminal, selectVerb);
    addAttach(command, terminal, selectVerb);
  });
}

function addAttach(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('attach')
    .description(
      'give a job that was begun again after a start of its machine this terminal, or this input and output',
    )
    .argument('<pid>', 'the job, as krgadm jobs shows it')
    .action((pid: string) => selectVerb(() => attach(pid, terminal)));
}

function addInstallation(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('image')
    .description(
      "make what other machines run in memory to join this cluster, with this machine's krg: for the network, or as a stick or CD",
    )
    .argument(
      '[file]',
      'the stick or CD to be, such as krg.iso; without it the image is for krgadm netboot start',
    )
    .option(
      '--add <package|file>',
      'a package of Debian, or a file of this machine that everybody may read, to be in it; may be repeated',
      (addition: string, previous: readonly string[]) => [...previous, addition],
      [],
    )
    .action((file: string | undefined, options: ImageOptions) =>
      selectVerb(() => image(file, options, terminal)),
    );

  command
    .command('install')
    .description('make this machine ready to be a node: units of systemd, CRIU, manual pages, completion')
    .option('--root <directory>', 'put everything below this directory, and start nothing', '/')
    .option(
      '--criu-from <directory>',
      'copy this CRIU, such as /opt/krg/criu of another node, and fetch none',
    )
    .option('--no-criu', 'leave CRIU to somebody else')
    .action((options: InstallOptions) => selectVerb(() => install(options, terminal)));

  command
    .command('uninstall')
    .description('take all of that away again; refused while programs need krg here')
    .option('--root <directory>', 'what was put below this directory', '/')
    .option('--purge', 'also the configuration, the keys, and what was set')
    .action((options: UninstallOptions) => selectVerb(() => uninstall(options, terminal)));
}
