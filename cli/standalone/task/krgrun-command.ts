// The options of krgrun, for its help and shell completion. The C program native/commands/krgrun/main.c parses the
// options for ordinary commands, and krgrun-task.ts parses those for tasks.
import { Option, type Command } from 'commander';
import type { Terminal } from '../../in-agent/command';
import { answerHelp, newCommand } from '../../in-agent/command-line';

/** Prints the help or the version that `argv` requests. Returns exit status 2 if `argv` requests neither. */
export function krgrun(argv: readonly string[], terminal: Terminal): Promise<number> {
  return Promise.resolve(answerHelp(krgrunCommand(terminal), argv, terminal) ?? 2);
}

/** Declares all options of krgrun. */
export function krgrunCommand(terminal: Terminal): Command {
  const command = newCommand(
    'krgrun',
    'Run a command, or a JavaScript or TypeScript task, that can migrate to other nodes.',
    terminal,
  )
    .usage('[options] [--] <command...>\n   or: krgrun [options] --task <file> [argument...]')
    .argument('<command...>', 'the program and its arguments');
  addPlacementOptions(command)
    .optionsGroup('Options for commands:')
    .option('--files <home|node>', "use this node's files (default), or those of --node")
    .option('--network <home|node>', "use this node's network, or that of --node (default: as --files)")
    .option('--allow <nodes>', 'run only on these nodes, such as 1,3-5,node7, or on all')
    .option('--deny <nodes>', 'never run on these nodes; none clears the inherited list')
    .option('--queue', 'wait until a CPU and enough memory are free on some node')
    .option('--memory <size>', 'like --queue, with this much memory (such as 2G) instead of an estimate')
    .option('--label <name>', 'run only on nodes with this label; may be repeated')
    .option('--gpus <count>', 'like --queue, with this many GPUs; 0 lets the command leave a node with a GPU')
    .option('--lock', 'stay on the starting node')
    .option('--time', 'afterward, print the times and the peak memory on all nodes')
    .option('--survive', 'checkpoint periodically, and restart after a node failure')
    .option('--output=held', 'like --survive, and hold output until a checkpoint covers it')
    .option('--io-uring', 'keep io_uring available; a process that uses it cannot migrate')
    .option('--no-io-uring', 'disable io_uring and Landlock (the default for root)')
    .option('--ipc', 'use a private System V IPC namespace, which migrates with the command')
    .optionsGroup('Options for tasks:')
    .option('--task <file...>', 'run a task; all later arguments go to the task');
  return addCheckpointOptions(command);
}

/** Adds the options that choose the starting node of a command or a task. */
export function addPlacementOptions(command: Command): Command {
  return command
    .addOption(
      new Option(
        '--node <node>',
        'start on this node (default: the local node, unless all its CPUs are busy)',
      ).conflicts(['best', 'home']),
    )
    .addOption(new Option('--best', 'start on the node that offers the most CPU time').conflicts('home'))
    .option('--home', 'start on the local node');
}

/** Adds the options that control the checkpoints of a task. */
export function addCheckpointOptions(command: Command): Command {
  return command
    .option(
      '--checkpoint-every <time>',
      'checkpoint to the home node at this interval (such as 10s or 5m), to survive a remote node failure',
    )
    .option(
      '--checkpoint-dir <directory>',
      'also write checkpoints to this directory, to survive a home node failure (default interval: 10s)',
    )
    .option('--restart', 'resume from the checkpoint in --checkpoint-dir, if there is one');
}
