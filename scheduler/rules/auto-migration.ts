// Whether a program that nobody gave CAN_MIGRATE may be moved by itself, and by which rule. What people have
// started to compute may; what the system runs, or somebody sits at, stays.
import { AUTOMATIC_MODE_DESCRIPTIONS, type AutomaticMode } from '../../proto/automatic-modes';
import { formatMs } from '../state/format';

/** CPU time that a program must have used, in ms: as old as others must be (`min-age-ms`). */
export const MIN_CPU_MS = 1000;

const FIRST_REGULAR_UID = 1000; // smaller numbers are those of the system's own users
const MIN_BUSY_SHARE = 0.5;

const LOGIN_SCOPE = /\/session-[^/]+\.scope(\/|$)/;
const USER_MANAGER = /\/user@\d+\.service(\/|$)/;
const SERVICE = /(?:^|\/)([^/]+\.service|openrc\.[^/]+)(?:\/|$)/;
const SHELL = /^[a-z]*sh$/;

/** What makes a process somebody's own. */
export interface InteractiveTraits {
  readonly comm: string;
  /** It is what the terminal was opened for. */
  readonly isSessionLeader: boolean;
  /** Its own user may not look into its memory, as with what holds keys. */
  readonly isNonDumpable: boolean;
}

/** What is known of a program. */
export interface ProgramTraits extends InteractiveTraits {
  /** Of what it has started: that goes where it goes. */
  readonly descendants: readonly InteractiveTraits[];
  readonly uid: number;
  /** Path of its cgroup, where systemd says what it belongs to. */
  readonly cgroup: string;
  /** The kernel knows who logged in for it; cron and at log in for whom they run something. */
  readonly hasLoginUid: boolean;
  readonly hasTerminal: boolean;
  readonly cpuMs: number;
  /** For how long it computed or waited for a CPU. */
  readonly busyMs: number;
  readonly ageMs: number;
}

export interface AutoMigrationVerdict {
  readonly mayMigrate: boolean;
  /** The rule, or what keeps it: a sentence without an end. */
  readonly reason: string;
}

export function classifyProgram(traits: ProgramTraits, mode: AutomaticMode): AutoMigrationVerdict {
  const blocker =
    (mode === 'opt-in' ? 'it lacks CAN_MIGRATE' : undefined) ??
    systemProcessReason(traits) ??
    (mode === 'sessions' ? outsideSessionReason(traits) : undefined) ??
    interactiveReason(traits);
  return { mayMigrate: blocker === undefined, reason: blocker ?? AUTOMATIC_MODE_DESCRIPTIONS[mode] };
}

function systemProcessReason({ uid, cgroup, hasLoginUid, hasTerminal }: ProgramTraits): string | undefined {
  const service = USER_MANAGER.test(cgroup) || hasLoginUid ? undefined : SERVICE.exec(cgroup)?.[1];
  if (service !== undefined) return `it belongs to the system service ${service}`;
  if (uid > 0 && uid < FIRST_REGULAR_UID) return `it runs as system user ${uid}`;
  return uid === 0 && !hasTerminal ? 'it runs as root without a terminal, like a system service' : undefined;
}

// An upgrade that root has typed runs for minutes, and asks what this machine is: grub and initramfs would be another's.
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

// Editors, shells and desktops wait for somebody most of the time.
function interactiveReason(traits: ProgramTraits): string | undefined {
  const { cpuMs, busyMs, ageMs } = traits;
  const rootReason = shellOrSecretReason(traits);
  if (rootReason !== undefined) return `it ${rootReason}`;
  const child = traits.descendants.find((descendant) => shellOrSecretReason(descendant) !== undefined);
  if (child !== undefined) return `its descendant (${child.comm}) ${shellOrSecretReason(child) ?? ''}`;
  if (cpuMs < MIN_CPU_MS) return `it has used only ${formatMs(cpuMs)} of CPU so far`;
  return busyMs < MIN_BUSY_SHARE * ageMs ? 'it is mostly idle, like an interactive program' : undefined;
}
