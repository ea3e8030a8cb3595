// Builds the arguments of krg-confinement, for tests that run the helper themselves.
import { refSuffix } from '../../agent/platform/linux/proc/process-ref';
import { rootProcess } from './user-files';

/** Returns the arguments that probe a thread of the process `pid`, by default the main thread. */
export const probeArguments = (scope: string, pid = 0, tid = pid): string[] => [
  scope,
  `${pid}${refSuffix(rootProcess(pid))}`,
  String(tid),
];

/** Returns the shell words that name the main thread of the process `pid` in a lab node. */
export const probedProcess = (pid: number | string = 0): string =>
  `${pid}@$(cut -d' ' -f22 /proc/${pid}/stat)/0 ${pid}`;
