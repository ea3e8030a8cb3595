// Runs the helper program that turns this machine into a node (agent/cluster/membership/bootstrap-main.ts),
// for `krgadm init` and `krgadm join`. The request goes to the helper's stdin, so that the join token never
// appears on the helper's command line.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { refuse, type Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

const PROGRAM = join(__dirname, '../../../agent/cluster/membership/bootstrap-main.js');

/** Describes the new node and, when joining, the CA node of the cluster (`seed`). */
export interface BootstrapOptions {
  readonly name: string;
  readonly port: number;
  readonly address: string | undefined;
  readonly seed?: { readonly host: string; readonly port: number };
  readonly token?: string;
  /**
   * For joining by approval instead of with a token: the fingerprint of the cluster's CA, whether to set the
   * clock from the cluster, and the TPM registers (PCRs) that attest this machine.
   */
  readonly asking?: {
    readonly authority: string;
    readonly setClock: boolean;
    readonly registers: string | undefined;
  };
  /** For a new cluster: the maximum number of nodes, which cannot be changed later. */
  readonly size?: ClusterSize;
  /** For a new cluster: the value of `access.users`. */
  readonly users?: readonly string[];
  /** Create a rootless agent for the calling user instead of a node for the whole machine. */
  readonly user?: boolean;
}

/** The identity of the node that the helper created. */
export interface CreatedNode {
  readonly id: number;
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

/**
 * Runs the helper, and resolves to the created node or a refusal. When joining without a token,
 * `showApprovalCode` receives the code that the administrator must approve on the CA node.
 */
export async function runBootstrap(
  request: BootstrapOptions,
  showApprovalCode: (number: string) => void = () => undefined,
): Promise<Result<CreatedNode>> {
  const child = spawn(process.execPath, [NO_INSPECTOR_FLAG, PROGRAM], { stdio: ['pipe', 'pipe', 'pipe'] });
  child.on('error', () => undefined); // A failed spawn is detected below, when stdout ends without a reply.
  child.stdin.on('error', () => undefined);
  child.stdin.write(`${JSON.stringify(request)}\n`);
  const stderr = text(child.stderr);
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      const reply = JSON.parse(line) as Result<CreatedNode> | { readonly number: string };
      if ('ok' in reply) return reply;
      showApprovalCode(reply.number);
    }
  } finally {
    child.stdin.end();
  }
  return refuse('node-setup-failed', { error: findErrorLine(await stderr) });
}

/** Extracts the error from the stderr of a Node.js program that crashed. */
export function findErrorLine(stderr: string): string {
  return (
    stderr
      .split('\n')
      .find((line) => /Error/.test(line))
      ?.trim() ?? 'the helper program exited without a result'
  );
}
