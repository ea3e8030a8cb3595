// The one rule for which processes a local user may see through krg: the rule of this node's /proc, with its
// mount options `hidepid=` and `gid=` (see proc(5)). The rule applies to the processes of all nodes.
// agent/api/services/hide-other-users.ts applies it to the commands, and agent/api/procfs/ to the cluster's /proc.
import { readFileSync } from 'node:fs';
import { readStatusFile, unlessStalled } from './exec-locked-entries';
import { attempt } from './proc';

// A remount takes effect after this time. A machine with many containers has a long mount table.
const CACHE_TTL_MS = 1000;

export interface HidepidOptions {
  readonly isHiding: boolean;
  /** The members of this group see all processes. Undefined if no group is exempt. */
  readonly exemptGid: number | undefined;
}

let cached: { readonly options: HidepidOptions; readonly untilMs: number } | undefined;

/** Returns the options of the topmost mount at /proc, given the text of /proc/PID/mounts. Pure. */
export function parseHidepid(mounts: string): HidepidOptions {
  const options = [...mounts.matchAll(/^\S+ \/proc proc (\S+)/gm)].at(-1)?.[1] ?? '';
  const mode = /,hidepid=(\w+)/.exec(options)?.[1] ?? 'off';
  const gid = Number(/,gid=(\d+)/.exec(options)?.[1] ?? 0);
  // The kernel ignores `gid=` in the mode `ptraceable`.
  return { isHiding: mode !== 'off', exemptGid: mode === 'ptraceable' ? undefined : gid };
}

/**
 * Returns whether a reader may see only the processes with the reader's own UID.
 *
 * @param pid the reading process or thread, whose groups count; 0 if unknown
 */
export function seesOnlyOwnProcesses({ uid, pid }: { readonly uid: number; readonly pid: number }): boolean {
  if (uid === 0) return false;
  const { isHiding, exemptGid } = currentOptions();
  return isHiding && (exemptGid === undefined || !groupsOf(pid, uid).includes(exemptGid));
}

// Reads the mounts of init, because systemd can give the agent's unit a /proc with other options.
function currentOptions(): HidepidOptions {
  if (cached === undefined || performance.now() >= cached.untilMs) {
    const mounts =
      attempt(() => readFileSync('/proc/1/mounts', 'latin1')) ?? readFileSync('/proc/self/mounts', 'latin1');
    cached = { options: parseHidepid(mounts), untilMs: performance.now() + CACHE_TTL_MS };
  }
  return cached.options;
}

// Returns no groups if the PID has passed to another user's process.
function groupsOf(pid: number, uid: number): number[] {
  const status = unlessStalled(() => attempt(() => readStatusFile(`/proc/${pid}`))) ?? '';
  const numbers = (key: string): number[] =>
    (new RegExp(`^${key}:(.*)`, 'm').exec(status)?.[1]?.match(/\d+/g) ?? []).map(Number);
  return numbers('Uid')[1] === uid ? [...numbers('Gid').slice(3), ...numbers('Groups')] : [];
}
