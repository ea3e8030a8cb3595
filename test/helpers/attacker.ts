// Helpers for security tests. They run commands on the nodes of a lab (a virtual test cluster) as an
// unprivileged user who attempts forbidden operations.
import type { ExecOptions, Lab } from './lab';
import type { CommandResult, TestProcess } from './running';

/**
 * The attacker's UID. Debian gives this UID to the first user, so it is the UID most likely to exist on
 * several machines.
 */
export const ATTACKER = 1000;

/**
 * Returns a command prefix that runs a command with `uid` as its UID and GID, and with no supplementary
 * groups.
 */
export const setprivFor = (uid: number): string[] => [
  'setpriv',
  '--reuid',
  String(uid),
  '--regid',
  String(uid),
  '--clear-groups',
  '--',
];

/** Runs a bash command line on a node as an unprivileged user, and waits for the result. */
export async function asUser(
  lab: Lab,
  node: string,
  line: string,
  { uid = ATTACKER, ...options }: ExecOptions & { readonly uid?: number } = {},
): Promise<CommandResult> {
  return await lab.exec(node, [...setprivFor(uid), 'bash', '-c', line], { cwd: '/', ...options });
}

/** Starts a bash command line on a node as an unprivileged user, without waiting. */
export function startAsUser(lab: Lab, node: string, line: string, uid = ATTACKER): TestProcess {
  return lab.spawn(node, [...setprivFor(uid), 'bash', '-c', line], { stdin: '', cwd: '/' });
}
