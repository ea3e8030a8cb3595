// Sends the signal and renice requests of krgkill, krgpkill and krgrenice to the agent, and describes
// failures in the wording of kill(1) and renice(1).
import { getSystemErrorMap } from 'node:util';
import type { ControlResult__Output, ControlTarget } from '../../proto';
import { MAX_CONTROL_TARGETS } from '../../proto/field-rules';
import type { LocalAgent } from './agent-client';
import { reportRefusal, type Terminal } from './command';

export interface ControlAction {
  readonly action: 'kill' | 'renice';
  /** The signal number or the nice value. */
  readonly value: number;
  readonly targets: readonly ControlTarget[];
}

/**
 * Sends a signal or renice request to the agent, which obtains the caller's identity from the kernel. A long
 * list of targets takes several requests. If a later request fails, its error is the result of all remaining
 * targets.
 *
 * @returns one result per target, or an exit status if the first request failed and the error has been printed
 */
export async function requestControl(
  agent: LocalAgent,
  { action, value, targets }: ControlAction,
  terminal: Terminal,
): Promise<readonly ControlResult__Output[] | number> {
  const results: ControlResult__Output[] = [];
  for (let start = 0; start < targets.length; start += MAX_CONTROL_TARGETS) {
    const reply = await agent.control({
      action,
      value,
      targets: targets.slice(start, start + MAX_CONTROL_TARGETS),
    });
    if (reply.ok) results.push(...reply.value.results);
    else if (start === 0) return reportRefusal(reply.error, terminal);
    else {
      const failure = { errno: 0, message: reply.error.message, oldPriority: 0 };
      return results.concat(targets.slice(start).map(() => failure));
    }
  }
  return results;
}

export function succeeded({ errno, message }: ControlResult__Output): boolean {
  return errno === 0 && message === '';
}

/**
 * Returns the reason for a failure: the agent's message if there is one, otherwise the strerror(3)-style text
 * of the errno.
 */
export function describeFailure({ errno, message }: ControlResult__Output): string {
  if (message !== '') return message;
  const text = getSystemErrorMap().get(-errno)?.[1] ?? `error ${errno}`;
  return `${text[0]?.toUpperCase() ?? ''}${text.slice(1)}`;
}
