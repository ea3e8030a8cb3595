// krglab exec: runs a command inside a node through krg-lab-enter, as if it had been typed there.
import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { isatty } from 'node:tty';
import { refusal } from '../proto/errors';
import { nodePath, PLAIN_PATH } from './environment';
import { labCgroup, treeFile } from './layout';
import { LabRefusal } from './refusal';
import { findNode, openInit, type Lab } from './state';

const FORWARDED_SIGNALS = [
  'SIGINT',
  'SIGTERM',
  'SIGHUP',
  'SIGQUIT',
  'SIGUSR1',
  'SIGUSR2',
  'SIGCONT',
  'SIGTSTP',
] as const;

/**
 * Runs a command in a node; the exit status to end with: the command's own, 128 + N when signal N ended it.
 */
export async function execInNode(lab: Lab, nodeName: string, command: readonly string[]): Promise<number> {
  const child = spawn(treeFile('native/build/krg-lab-enter'), enterArguments(lab, nodeName, command), {
    stdio: 'inherit',
    // In a session of its own it gets Ctrl-C once, from us, and not from the terminal as well. With a
    // terminal on stdin krg-lab-enter reads Ctrl-C as a byte, and that terminal must be its own.
    detached: !isatty(0),
  });
  forwardSignals(child);
  return new Promise((resolve, reject) => {
    child.on('error', () => {
      reject(new LabRefusal(refusal('lab-not-built', { path: 'native/build/krg-lab-enter' })));
    });
    child.on('exit', (code, signal) => {
      resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
    });
  });
}

/**
 * The arguments of krg-lab-enter for a command in a node, by default in this process's working directory, or in / where the
 * node has none such.
 */
export function enterArguments(
  lab: Lab,
  nodeName: string,
  command: readonly string[],
  cwd?: string,
): string[] {
  const node = findNode(lab, nodeName);
  const { pid } = openInit(lab, node);
  const currentDirectory = process.cwd();
  return [
    '--pid',
    String(pid),
    // else that of its first process, for systemd lets nobody into the one above
    ...(lab.systemd ? [] : ['--cgroup', labCgroup(lab.cgroup2, lab.name, node.name)]),
    '--cpus',
    node.cpus.join(','),
    '--cwd',
    cwd ?? (existsSync(`/proc/${pid}/root${currentDirectory}`) ? currentDirectory : '/'),
    '--env',
    `PATH=${lab.systemd ? PLAIN_PATH : nodePath()}`,
    '--',
    ...command,
  ];
}

function forwardSignals(child: ChildProcess): void {
  for (const name of FORWARDED_SIGNALS) {
    process.on(name, () => {
      child.kill(name);
      // The shell that sent it waits for us to stop, too.
      if (name === 'SIGTSTP') process.kill(process.pid, 'SIGSTOP');
    });
  }
}
