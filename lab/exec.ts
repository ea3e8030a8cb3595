// `krglab exec`: runs a command inside a virtual node of a lab, as if the command had been typed there. The
// helper krg-lab-enter joins the node's namespaces.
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

/** Runs a command in a node. Returns the command's exit status, or 128 + N if signal N killed the command. */
export async function execInNode(lab: Lab, nodeName: string, command: readonly string[]): Promise<number> {
  const child = spawn(treeFile('native/build/krg-lab-enter'), enterArguments(lab, nodeName, command), {
    stdio: 'inherit',
    // Without a terminal on stdin, start a new session, so that the child gets Ctrl-C only once (forwarded by
    // krglab) and not from the terminal as well. With a terminal on stdin, krg-lab-enter reads Ctrl-C as a
    // byte, and must keep that terminal as its controlling terminal.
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
 * Returns the krg-lab-enter arguments that run a command in a node. `cwd` defaults to this process's working
 * directory, or to / if that directory does not exist in the node.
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
    // In a systemd node, the command joins the cgroup of the node's init instead, because systemd's setup
    // allows no processes in the node's top-level cgroup.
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
      // Stop krglab too, because the shell waits for its own child to stop.
      if (name === 'SIGTSTP') process.kill(process.pid, 'SIGSTOP');
    });
  }
}
