// Switches this node off or starts it anew, a machine or a node of a lab, by its own first process. Where
// that is unknown, as in a container, it is refused.
import { existsSync } from 'node:fs';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import { execFile } from '../linux/child-process';
import { readProcLink, readStat } from '../linux/proc/proc';

export const ENDINGS = ['poweroff', 'reboot'] as const;
export type Ending = (typeof ENDINGS)[number];

/** The first process, as the agent sees it. */
export interface First {
  readonly name: string;
  /** It is the first one of the agent's own PID namespace, and not of one around it. */
  readonly isOurs: boolean;
  /** That namespace is the machine's. */
  readonly isMachines: boolean;
  /** systemd runs what the agent sees. */
  readonly hasSystemd: boolean;
}

type Way = 'systemd' | 'lab';

// the kernel's own number for its first PID namespace (PROC_PID_INIT_INO)
const MACHINES = 'pid:[4026531836]';
const SYSTEMCTL_LIMIT_MS = 30_000;

const WAYS: Readonly<Record<Way, (ending: Ending) => Promise<unknown>>> = {
  systemd: (ending) => execFile('systemctl', [ending], { timeout: SYSTEMCTL_LIMIT_MS }),
  // krg-init ends, and with it the kernel ends its PID namespace, which is the virtual node. reboot(2) does
  // the same there, but anywhere else it would be the machine that ends; a signal to krg-init cannot be that.
  lab: async (ending) => process.kill(1, ending === 'reboot' ? 'SIGHUP' : 'SIGTERM'),
};

/** Pure: the way to end the node, or why there is none. */
export function wayToEnd({ name, isOurs, isMachines, hasSystemd }: First): Result<Way> {
  if (isOurs && name === 'krg-init' && !isMachines) return ok('lab');
  if (isOurs && name === 'systemd' && hasSystemd) return ok('systemd');
  return legacyRefuse('failed', `krg cannot switch it off: ${name} runs it, and neither systemd nor a lab`);
}

/** Why the node cannot be ended; nothing is done. */
export function findWayToEnd(): Result<Way> {
  const own = readProcLink('self', 'ns/pid');
  return wayToEnd({
    name: readStat(1)?.comm ?? 'something unknown',
    isOurs: own !== undefined && own === readProcLink(1, 'ns/pid'),
    isMachines: own === MACHINES,
    hasSystemd: existsSync('/run/systemd/system'),
  });
}

/**
 * Ends this node with everything on it. Rejects when it cannot; of a lab's node nobody is left to hear that
 * it could.
 */
export async function endNode(ending: Ending): Promise<void> {
  const way = findWayToEnd();
  if (!way.ok) throw new Error(way.error.sentence);
  await WAYS[way.value](ending);
}
