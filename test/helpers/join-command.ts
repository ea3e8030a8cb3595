// Runs the `krgadm join` command that `krgadm init` or `krgadm token create` has printed. The token goes to
// the command's standard input, because `krgadm join` refuses a token among the arguments of any ancestor.
import type { Lab } from './lab';

export interface JoinCommand {
  /** The command without the token, starting with `krgadm`. */
  readonly argv: readonly string[];
  readonly token: string;
}

/** Finds the join command in the output of `krgadm init` or `krgadm token create`. Throws if there is none. */
export function parseJoinCommand(output: string): JoinCommand {
  const [, command, token] = /^ *(krgadm join .* --token -) <<< (krg1\.\S+)$/m.exec(output) ?? [];
  if (command === undefined || token === undefined) throw new Error(`no join command in: ${output}`);
  return { argv: command.split(' '), token };
}

/** Runs `krgadm token create` with `options` on the CA node. */
export async function createJoinCommand(
  lab: Lab,
  caNode: string,
  ...options: string[]
): Promise<JoinCommand> {
  return parseJoinCommand(await lab.output(caNode, ['krgadm', 'token', 'create', ...options]));
}

/** Runs the join command with further `options` on `node`, and returns the output. Throws if the join fails. */
export function runJoin(
  lab: Lab,
  node: string,
  { argv, token }: JoinCommand,
  ...options: string[]
): Promise<string> {
  // The command starts an agent, and waits for the agent's first self-test of CRIU.
  return lab.output(node, [...argv, ...options], { stdin: token, timeoutMs: 90_000 });
}

/** Joins `node` of a bare lab to the cluster of n1, with a new token that has `tokenOptions`. */
export async function joinNode(lab: Lab, node: string, ...tokenOptions: string[]): Promise<string> {
  return runJoin(lab, node, await createJoinCommand(lab, 'n1', ...tokenOptions));
}
