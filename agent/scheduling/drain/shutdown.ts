// Switches this node off or starts it anew, a machine or a node of a lab, by its own first process. Where
// that is unknown, as in a container, it is refused.
import { existsSync } from 'node:fs';
import { formatRefusal, ok, refuse, type Result } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';
import { readProcLink, readStat } from '../../platform/linux/proc/proc';

export const POWER_ACTIONS = ['poweroff', 'reboot'] as const;
export type PowerAction = (typeof POWER_ACTIONS)[number];

/** The first process, as the agent sees it. */
export interface InitProcess {
  readonly name: string;
  /** It is the first one of the agent's own PID namespace, and not of one around it. */
  readonly isInOwnPidNamespace: boolean;
  /** That namespace is the machine's. */
  readonly isInitialPidNamespace: boolean;
  /** systemd runs what the agent sees. */
  readonly hasSystemd: boolean;
}

type ShutdownMethod = 'systemd' | 'lab';

// the kernel's own number for its first PID namespace (PROC_PID_INIT_INO)
const INITIAL_PID_NAMESPACE = 'pid:[4026531836]';
const SYSTEMCTL_TIMEOUT_MS = 30_000;

const SHUTDOWN_METHODS: Readonly<Record<ShutdownMethod, (action: PowerAction) => Promise<unknown>>> = {
  systemd: (action) => execFile('systemctl', [action], { timeout: SYSTEMCTL_TIMEOUT_MS }),
  // krg-init ends, and with it the kernel ends its PID namespace, which is the virtual node. reboot(2) does
  // the same there, but anywhere else it would be the machine that ends; a signal to krg-init cannot be that.
  lab: async (action) => process.kill(1, action === 'reboot' ? 'SIGHUP' : 'SIGTERM'),
};

/** Pure: the way to end the node, or why there is none. */
export function chooseShutdownMethod({
  name,
  isInOwnPidNamespace,
  isInitialPidNamespace,
  hasSystemd,
}: InitProcess): Result<ShutdownMethod> {
  if (isInOwnPidNamespace && name === 'krg-init' && !isInitialPidNamespace) return ok('lab');
  if (isInOwnPidNamespace && name === 'systemd' && hasSystemd) return ok('systemd');
  return refuse('unsupported-init-system', { name });
}

/** Why the node cannot be ended; nothing is done. */
export function detectShutdownMethod(): Result<ShutdownMethod> {
  const ownNamespace = readProcLink('self', 'ns/pid');
  return chooseShutdownMethod({
    name: readStat(1)?.comm ?? 'unknown',
    isInOwnPidNamespace: ownNamespace !== undefined && ownNamespace === readProcLink(1, 'ns/pid'),
    isInitialPidNamespace: ownNamespace === INITIAL_PID_NAMESPACE,
    hasSystemd: existsSync('/run/systemd/system'),
  });
}

/**
 * Ends this node with everything on it. Rejects when it cannot; of a lab's node nobody is left to hear that
 * it could.
 */
export async function shutDownNode(action: PowerAction): Promise<void> {
  const method = detectShutdownMethod();
  if (!method.ok) throw new Error(formatRefusal(method.error));
  await SHUTDOWN_METHODS[method.value](action);
}
