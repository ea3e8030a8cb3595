// The agent's client for krg-procctl (native/services/procctl/main.c), which acts on processes with a user's credentials, so
// that the kernel checks the permissions. All PIDs are in the agent's PID namespace.
import { join } from 'node:path';
import type { AttributeRequest, PriorityRequest, SignalRequest, TargetResult } from '../wire/control';
import { callHelper, encodeRequest } from '../linux/helper-calls';

/** Signals processes or groups, and returns one result per ID. Rejects if the helper fails or times out. */
export async function sendSignals(
  nativeDirectory: string,
  request: SignalRequest,
  timeoutMs: number,
): Promise<readonly TargetResult[]> {
  return run([nativeDirectory, 'kill'], encodeRequest('SignalRequest', request), request.ids, timeoutMs);
}

/** Sets nice values, and returns one result per ID. Rejects like `sendSignals`. */
export async function setPriorities(
  nativeDirectory: string,
  request: PriorityRequest,
  timeoutMs: number,
): Promise<readonly TargetResult[]> {
  return run([nativeDirectory, 'renice'], encodeRequest('PriorityRequest', request), request.ids, timeoutMs);
}

/** Changes a guest's attributes, and returns one result per change. Rejects like `sendSignals`. */
export async function setAttributes(
  nativeDirectory: string,
  request: AttributeRequest,
  timeoutMs: number,
): Promise<readonly TargetResult[]> {
  return run(
    [nativeDirectory, 'set'],
    encodeRequest('AttributeRequest', request),
    request.changes,
    timeoutMs,
  );
}

async function run(
  [nativeDirectory, subcommand]: readonly [string, string],
  request: Buffer,
  targets: readonly unknown[] | undefined,
  timeout: number,
): Promise<readonly TargetResult[]> {
  const command = [join(nativeDirectory, 'krg-procctl'), subcommand] as const;
  // The user can stop the helper, and only SIGKILL ends a stopped process.
  const { results } = await callHelper(command, request, 'TargetResults', { timeout, killSignal: 'SIGKILL' });
  if (results.length !== (targets?.length ?? 0)) throw new Error('krg-procctl returned an incomplete reply');
  return results;
}
