// Runs the program that makes this machine a node (agent/cluster/membership/bootstrap-main.ts): what is to be done
// goes to its stdin, so that no token is on a command line.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { refuse, type Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';

const PROGRAM = join(__dirname, '../../../agent/cluster/membership/bootstrap-main.js');

/** What is said of the machine, and where it asks to be taken in. */
export interface BootstrapOptions {
  readonly name: string;
  readonly port: number;
  readonly address: string | undefined;
  readonly seed?: { readonly host: string; readonly port: number };
  readonly token?: string;
  /** Without a token: by what the cluster is known, whether its time is taken over, and what of the TPM vouches for this machine. */
  readonly asking?: {
    readonly authority: string;
    readonly setClock: boolean;
    readonly registers: string | undefined;
  };
  /** Of a new cluster: how many nodes it can ever have. */
  readonly size?: ClusterSize;
  /** Not the machine's node but one of whoever runs this. */
  readonly user?: boolean;
}

/** The node that this machine is now. */
export interface CreatedNode {
  readonly id: number;
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

/**
 * Resolves with the node as it was written, or why not. `show` is called with the number that lets a machine in
 * which has no token.
 */
export async function runBootstrap(
  request: BootstrapOptions,
  showApprovalCode: (number: string) => void = () => undefined,
): Promise<Result<CreatedNode>> {
  const child = spawn(process.execPath, [PROGRAM], { stdio: ['pipe', 'pipe', 'pipe'] });
  child.on('error', () => undefined); // its output ends without an answer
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

function findErrorLine(stderr: string): string {
  return (
    stderr
      .split('\n')
      .find((line) => /Error/.test(line))
      ?.trim() ?? 'the setup program exited without a result'
  );
}
