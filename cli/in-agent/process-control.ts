// What krgkill, krgpkill and krgrenice ask of the agent, and its answers in the words of the programs they
// are named after.
import { getSystemErrorMap } from 'node:util';
import type { ControlResult__Output, ControlTarget } from '../../proto';
import type { LocalAgent } from './agent-client';
import { reportRefusal, type Terminal } from './command';

export interface ControlAction {
  readonly action: 'kill' | 'renice';
  /** The signal's number, or the priority. */
  readonly value: number;
  readonly targets: readonly ControlTarget[];
}

/**
 * Asks for it; the kernel tells the agent who asks. A number is the exit status after a refusal that was
 * reported.
 */
export async function requestControl(
  agent: LocalAgent,
  { action, value, targets }: ControlAction,
  terminal: Terminal,
): Promise<readonly ControlResult__Output[] | number> {
  const reply = await agent.control({ action, value, targets: [...targets] });
  return reply.ok ? reply.value.results : reportRefusal(reply.error, terminal);
}

/** Whether it was done. */
export function succeeded({ errno, message }: ControlResult__Output): boolean {
  return errno === 0 && message === '';
}

/** Why it was not, as strerror(3) says it where the kernel refused. */
export function describeFailure({ errno, message }: ControlResult__Output): string {
  if (message !== '') return message;
  const text = getSystemErrorMap().get(-errno)?.[1] ?? `error ${errno}`;
  return `${text[0]?.toUpperCase() ?? ''}${text.slice(1)}`;
}
