// Powers off or reboots this node through its PID 1: systemd on a real machine, or krg-init on a virtual
// krglab node. Refuses under any other init process, such as in a container.
import { existsSync } from 'node:fs';
import { formatRefusal, ok, refuse, type Result } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';
import { readProcLink, readStat } from '../../platform/linux/proc/proc';

export const POWER_ACTIONS = ['poweroff', 'reboot'] as const;
export type PowerAction = (typeof POWER_ACTIONS)[number];

/** PID 1 as the agent sees it in /proc. */
export interface InitProcess {
  readonly name: string;
  /** Whether this init belongs to the agent's own PID namespace, as opposed to an enclosing namespace. */
  readonly isInOwnPidNamespace: boolean;
  /** Whether the agent's PID namespace is the machine's initial namespace. */
  readonly isInitialPidNamespace: boolean;
  /** Whether systemd manages the system, as /run/systemd/system indicates. */
  readonly hasSystemd: boolean;
}

type ShutdownMethod = 'systemd' | 'lab';

// The fixed inode number of the initial PID namespace (PROC_PID_INIT_INO in the kernel).
const INITIAL_PID_NAMESPACE = 'pid:[4026531836]';
const SYSTEMCTL_TIMEOUT_MS = 30_000;

const SHUTDOWN_METHODS: Readonly<Record<ShutdownMethod, (action: PowerAction) => Promise<unknown>>> = {
  systemd: (action) => execFile('systemctl', [action], { timeout: SYSTEMCTL_TIMEOUT_MS }),
  // When krg-init exits, the kernel destroys its PID namespace, which is the virtual node. reboot(2) has the
  // same effect inside the namespace, but would stop the real machine if called anywhere else. A signal to
  // krg-init carries no such risk.
  lab: async (action) => process.kill(1, action === 'reboot' ? 'SIGHUP' : 'SIGTERM'),
};

/** Returns the shutdown method for the given init process, or a refusal if no method applies. */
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

/** Inspects PID 1 and returns the shutdown method or a refusal, without side effects. */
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
 * Shuts down this node with all its processes, or rejects if that is impossible. On a krglab node, the agent
 * may die before the promise resolves.
 */
export async function shutDownNode(action: PowerAction): Promise<void> {
  const method = detectShutdownMethod();
  if (!method.ok) throw new Error(formatRefusal(method.error));
  await SHUTDOWN_METHODS[method.value](action);
}
