// An unprivileged user of a lab's nodes, who tries what he may not.
import type { ExecOptions, Lab } from './lab';
import type { CommandResult, TestProcess } from './running';

/** The first user of every Debian machine, and so the likeliest to exist on several. */
export const ATTACKER = 1000;

/** What a command begins with that has a user's rights. */
export const setprivFor = (uid: number): string[] => [
  'setpriv',
  '--reuid',
  String(uid),
  '--regid',
  String(uid),
  '--clear-groups',
  '--',
];

/** Runs a line of bash in a node with a user's rights, to its end. */
export async function asUser(
  lab: Lab,
  node: string,
  line: string,
  { uid = ATTACKER, ...options }: ExecOptions & { readonly uid?: number } = {},
): Promise<CommandResult> {
  return await lab.exec(node, [...setprivFor(uid), 'bash', '-c', line], { cwd: '/', ...options });
}

/** Starts a line of bash in a node with a user's rights. */
export function startAsUser(lab: Lab, node: string, line: string, uid = ATTACKER): TestProcess {
  return lab.spawn(node, [...setprivFor(uid), 'bash', '-c', line], { stdin: '', cwd: '/' });
}
