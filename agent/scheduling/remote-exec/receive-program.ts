// Receives from krgrun the description of a program to start on another node. The credentials in the
// description come from the kernel, not from krgrun's claims.
import { ok, refuse, type Result } from '../../../proto';
import { decodeClaims, summarizeProgram, type ProgramSpec } from './program';
import { withKernelCredentials } from '../../platform/native/program-credentials';
import { decodeControl } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import type { LocalCaller } from '../../platform/native/peer-credentials';
import { readProcessSnapshot } from '../../platform/linux/proc/process-snapshot';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import type { Reserve } from './launch-quota';
import type { RunClient } from './run-client';

const RECEIVE_TIMEOUT_MS = 10_000; // generous: krgrun sends the data immediately
const LAUNCH_OVERHEAD_BYTES = 32 << 10; // also limits the number of launches with tiny descriptions

/**
 * Reads and verifies the program description. Returns a refusal if the description is missing or invalid, the
 * user is over quota, or the credentials rule out remote exec.
 *
 * @param outerPid krgrun's PID in the agent's namespace
 */
export async function receiveProgram(
  client: RunClient,
  outerPid: number,
  caller: LocalCaller,
  reserve: Reserve,
): Promise<Result<ProgramSpec>> {
  const frame = await client.readFrame(RECEIVE_TIMEOUT_MS, true);
  const bytes = frame?.type === FRAME.runProgram ? decodeControl('ProgramSize', frame.payload).bytes : 0;
  if (!reserve(bytes + LAUNCH_OVERHEAD_BYTES)) return refuse('launch-quota-exceeded', { uid: caller.uid });
  const text = await client.readBytes(bytes, RECEIVE_TIMEOUT_MS);
  await awaitUserTurn(caller.limitsUid); // a user can complete many descriptions at once
  const kernel = readProcessSnapshot(outerPid);
  const claims = text === undefined ? undefined : decodeClaims(text);
  if (claims === undefined || kernel === undefined) return refuse('launch-description-invalid');
  const verified = withKernelCredentials(claims, kernel, caller);
  return verified.ok ? ok(summarizeProgram(verified.value)) : verified;
}
