// `krgadm reclaim`: the owner of a workstation sends its guests away, without being root.
import { refusal } from '../../../proto/errors';
import { parseDuration } from '../../format/time';
import { reportRefusal, type Terminal } from '../command';

const MAX_DURATION_MS = 30 * 86_400_000;

export interface ReclaimOptions {
  /** The minimum duration, such as `8h`. */
  readonly for?: string;
  readonly cancel?: boolean;
}

/** Reclaims this node, or ends a reclaim. Returns exit status 1 if a guest remains. */
export async function reclaim(
  { for: duration = '0', cancel = false }: ReclaimOptions,
  terminal: Terminal,
): Promise<number> {
  const forMs = parseDuration(duration);
  if (forMs === undefined || forMs > MAX_DURATION_MS)
    return reportRefusal(refusal('invalid-reclaim-duration', { text: duration }), terminal);
  return terminal.withAgent(async (agent) => {
    const reply = await agent.reclaim({ forMs: Math.round(forMs), cancel });
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const { node, claim, remaining } = reply.value;
    terminal.print(`${claim === '' ? `${node} is not reclaimed` : claim}\n`);
    for (const pid of remaining)
      terminal.printError(`guest ${pid} could not leave; see \`krgadm why ${pid}\``);
    if (!cancel && remaining.length === 0) terminal.print(`${node} has no guests\n`);
    return remaining.length === 0 ? 0 : 1;
  });
}
