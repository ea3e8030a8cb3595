// Hears from krgrun which program is to be born elsewhere, and has the kernel say which rights it has.
import { ok, legacyRefuse, type Result } from '../../proto';
import { readProgram, type BornProgram } from './program';
import { withOwnRights } from '../native/program-rights';
import type { Caller } from '../native/peer-credentials';
import { readKernelTexts } from '../linux/proc/exec-texts';
import type { ProgramMemory } from './program-memory';
import type { RunClient } from './run-client';

const TELL_LIMIT_MS = 10_000; // krgrun has nothing else to do

/**
 * A refusal says why it is no program, or one that must not be born elsewhere. `hostPid`: PID of krgrun in
 * the agent's namespace.
 */
export async function hearProgram(
  client: RunClient,
  hostPid: number,
  caller: Caller,
  memory: ProgramMemory,
): Promise<Result<BornProgram>> {
  const line = (await client.line(TELL_LIMIT_MS, true)) ?? '';
  const bytes = Number(/^program (\d+)$/.exec(line)?.[1] ?? 0); // 0: it could not say
  if (!memory.hold(caller.uid, bytes, client))
    return legacyRefuse('busy', 'too much of its user is about to begin elsewhere');
  const text = await client.bytes(bytes, TELL_LIMIT_MS);
  const kernel = readKernelTexts(hostPid);
  const told = text === undefined || kernel === undefined ? undefined : withOwnRights(text, kernel, caller);
  if (told?.ok === false) return told;
  const program = told === undefined ? undefined : readProgram(told.value);
  return program === undefined
    ? legacyRefuse('cannot-move', 'it cannot say what it begins with')
    : ok(program);
}
