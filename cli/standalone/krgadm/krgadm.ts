// krgadm, the cluster administration command, with the subcommands and exit codes of Kerrighed 3. This is the
// version that runs in its own process and has all subcommands ("verbs"). The verbs in cli/in-agent/krgadm
// can also run inside the agent.
import { join } from 'node:path';
import type { Command } from 'commander';
import { disableCoreDumps } from '../../../proto/core-dumps';
import { refusal } from '../../../proto/errors';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import {
  addConfig,
  addNodeSets,
  addDiagnostics,
  addReclaim,
  addScheduler,
  runVerb,
  type SelectVerb,
} from '../../in-agent/krgadm/query-verbs';
import { addAddress } from './address';
import { attach } from './attach';
import { addCa } from './ca';
import { doctor, type DoctorOptions } from './doctor';
import { addHistory } from './history';
import { image, type ImageOptions } from './image';
import { install, uninstall, type InstallOptions, type UninstallOptions } from './install';
import { findTokenId } from './join-token';
import { addCluster, addMembership, addNetboot, addNode } from './verbs';

/** Runs the krgadm verb given in `argv` and returns the exit status. */
export function krgadm(argv: readonly string[], terminal: Terminal): Promise<number> {
  disableCoreDumps(process, join(__dirname, '../../../../native/build'));
  // Checked before parsing, because a usage error would not say that the token has to be revoked.
  const id = argv[0] === 'join' ? findTokenId(argv.join(' ')) : undefined;
  if (id !== undefined)
    return Promise.resolve(reportRefusal(refusal('token-in-arguments', { id }), terminal));
  return runVerb(argv, terminal, (command, selectVerb) => {
    addMembership(command, terminal, selectVerb);
    addCa(command, terminal, selectVerb);
    addAddress(command, terminal, selectVerb);
    addNetboot(command, terminal, selectVerb);
    addCluster(command, terminal, selectVerb);
    addNode(command, terminal, selectVerb);
    addReclaim(command, terminal, selectVerb);
    addScheduler(command, terminal, selectVerb);
    addNodeSets(command, terminal, selectVerb);
    addConfig(command, terminal, selectVerb);
    addInstallation(command, terminal, selectVerb);
    addDiagnostics(command, terminal, selectVerb);
    addHistory(command, terminal, selectVerb);
    addDoctor(command, terminal, selectVerb);
    addAttach(command, terminal, selectVerb);
  });
}

function addDoctor(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('doctor')
    .description('check this machine and its path to every other node, and show how to fix each problem')
    .option('--json', 'print JSON')
    .option('--user', 'check your rootless agent (krgd --user) instead of the root agent')
    .action((options: DoctorOptions) => selectVerb(() => doctor(options, terminal)));
}

function addAttach(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('attach')
    .description('connect this terminal, or stdin and stdout, to a job that was restarted after a reboot')
    .argument('<pid>', 'PID of the job, as shown by krgadm jobs')
    .action((pid: string) => selectVerb(() => attach(pid, terminal)));
}

function addInstallation(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('image')
    .description(
      "build a diskless boot image with this machine's krg, for network boot or for a USB stick or CD",
    )
    .argument('[file]', 'ISO file to write, such as krg.iso; omit it to build only for krgadm netboot start')
    .option(
      '--add <package|file>',
      'add a Debian package or a world-readable local file to the image (repeatable)',
      (addition: string, previous: readonly string[]) => [...previous, addition],
      [],
    )
    .action((file: string | undefined, options: ImageOptions) =>
      selectVerb(() => image(file, options, terminal)),
    );

  command
    .command('install')
    .description('install the systemd units, CRIU, man pages and bash completion')
    .option('--root <directory>', 'install under this directory and start nothing', '/')
    .option(
      '--criu-from <directory>',
      'copy CRIU from this directory (/opt/krg/criu of another node) instead of downloading it',
    )
    .option('--no-criu', 'do not install CRIU')
    .action((options: InstallOptions) => selectVerb(() => install(options, terminal)));

  command
    .command('uninstall')
    .description('remove the installed files; fails while processes depend on krg on this node')
    .option('--root <directory>', 'uninstall from this directory', '/')
    .option('--purge', 'also delete the configuration, keys and settings; asks before deleting a CA key')
    .action((options: UninstallOptions) => selectVerb(() => uninstall(options, terminal)));
}
