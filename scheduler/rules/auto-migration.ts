// Decides whether a program without krg's `CAN_MIGRATE` capability may migrate automatically. Computations
// that users have started may migrate, while system services and interactive programs stay.
// agent/scheduling/balancing/auto-migration.ts collects the traits from /proc. See docs/admin/scheduling.md.
import { AUTOMATIC_MODE_DESCRIPTIONS, type AutomaticMode } from '../../proto/automatic-modes';
import { formatMs } from '../state/format';

/**
 * Minimum time for which a program must have run or waited for a CPU. Waiting counts, because a program on an
 * overloaded node gets little CPU time. The value matches the default of `min-age-ms`.
 */
export const MIN_BUSY_MS = 1000;

const FIRST_REGULAR_UID = 1000; // lower UIDs are system accounts
const MIN_BUSY_SHARE = 0.5;

const LOGIN_SCOPE = /\/session-[^/]+\.scope(\/|$)/;
const USER_MANAGER = /\/user@\d+\.service(\/|$)/;
const SERVICE = /(?:^|\/)([^/]+\.service|openrc\.[^/]+)(?:\/|$)/;
const SHELL = /^[a-z]*sh$/;

/** The traits that identify a terminal's shell or a process that holds secrets. */
export interface InteractiveTraits {
  readonly comm: string;
  /** The process is a session leader with a controlling terminal. */
  readonly isSessionLeader: boolean;
  /** The process's own user may not read its memory, as with programs that hold keys. */
  readonly isNonDumpable: boolean;
}

/** The traits of a program's root process. */
export interface ProgramTraits extends InteractiveTraits {
  /** The program's descendants, which would migrate with it. */
  readonly descendants: readonly InteractiveTraits[];
  readonly uid: number;
  /** The cgroup path, which shows the systemd unit that the process belongs to. */
  readonly cgroup: string;
  /** The process has a login UID in /proc. cron and at also set one for the jobs that they run. */
  readonly hasLoginUid: boolean;
  readonly hasTerminal: boolean;
  readonly cpuMs: number;
  /** Total time spent running or waiting for a CPU. */
  readonly busyMs: number;
  readonly ageMs: number;
}

export interface AutoMigrationVerdict {
  readonly mayMigrate: boolean;
  /** The rule that allows the migration, or the reason against it. The text has no final period. */
  readonly reason: string;
}

/** Decides whether a program without `CAN_MIGRATE` may migrate under the given `automatic` mode. */
export function classifyProgram(traits: ProgramTraits, mode: AutomaticMode): AutoMigrationVerdict {
  const blocker = exclusionReason(traits, mode) ?? idleReason(traits);
  return { mayMigrate: blocker === undefined, reason: blocker ?? AUTOMATIC_MODE_DESCRIPTIONS[mode] };
}

/** Returns why `mode` excludes a program however busy the program is. */
export function exclusionReason(traits: ProgramTraits, mode: AutomaticMode): string | undefined {
  return (
    (mode === 'opt-in' ? 'it lacks CAN_MIGRATE' : undefined) ??
    systemProcessReason(traits) ??
    (mode === 'sessions' ? outsideSessionReason(traits) : undefined) ??
    treeShellOrSecretReason(traits)
  );
}

function systemProcessReason({ uid, cgroup, hasLoginUid, hasTerminal }: ProgramTraits): string | undefined {
  const service = USER_MANAGER.test(cgroup) || hasLoginUid ? undefined : SERVICE.exec(cgroup)?.[1];
  if (service !== undefined) return `it belongs to the system service ${service}`;
  if (uid > 0 && uid < FIRST_REGULAR_UID) return `it runs as system user ${uid}`;
  return uid === 0 && !hasTerminal ? 'it runs as root without a terminal, like a system service' : undefined;
}

// Returns why the `sessions` mode excludes a program. Root's commands are always excluded: a system upgrade
// runs for minutes and inspects the machine, so after a migration, grub and the initramfs would be configured
// for the wrong machine.
function outsideSessionReason({ uid, cgroup, hasLoginUid, hasTerminal }: ProgramTraits): string | undefined {
  if (uid === 0) return 'it runs as root and may be administering this machine';
  if (USER_MANAGER.test(cgroup) && !hasTerminal) return 'it belongs to a desktop session or a user service';
  return hasLoginUid || LOGIN_SCOPE.test(cgroup) || USER_MANAGER.test(cgroup)
    ? undefined
    : 'it was not started by a login session, `cron` or `at`';
}

function shellOrSecretReason({
  comm,
  isSessionLeader,
  isNonDumpable,
}: InteractiveTraits): string | undefined {
  if (isSessionLeader && SHELL.test(comm)) return 'is an interactive shell';
  return isNonDumpable ? 'is non-dumpable and may hold keys or passwords' : undefined;
}

function treeShellOrSecretReason(traits: ProgramTraits): string | undefined {
  const rootReason = shellOrSecretReason(traits);
  if (rootReason !== undefined) return `it ${rootReason}`;
  const child = traits.descendants.find((descendant) => shellOrSecretReason(descendant) !== undefined);
  return child && `its descendant (${child.comm}) ${shellOrSecretReason(child) ?? ''}`;
}

// Editors, shells and desktops spend most of their time waiting for the user.
function idleReason({ cpuMs, busyMs, ageMs }: ProgramTraits): string | undefined {
  if (busyMs < MIN_BUSY_MS) return `it has used only ${formatMs(cpuMs)} of CPU so far`;
  return busyMs < MIN_BUSY_SHARE * ageMs ? 'it is mostly idle, like an interactive program' : undefined;
}
