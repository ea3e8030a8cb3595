// Builds the RPC requests for CRIU's dump and restore of a process tree, and extracts error messages from
// CRIU's logs. The agent uses this module for migrations and checkpoints. See
// docs/design/criu-workarounds.md.
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { CGROUPS_IGNORED, CRIU_REQUEST, encodeCriuRequest, NO_DESCRIPTOR } from './rpc';
import type { ChannelPlan } from '../native/channel';

// The limit for each deleted file that CRIU copies into the images, and for a tree's open deleted files together.
// The copies pass through memory that no user's limit covers (native/migration/criu-worker/scratch.h).
const GHOST_LIMIT_MIB = 256;
const DUMP_LOG = 'dump.log';
/** The name of CRIU's restore log, relative to the image directory. */
export const RESTORE_LOG = 'restore.log';
// CRIU logs this error whenever root lacks CAP_SYS_RESOURCE, and then continues.
const HARMLESS_ERROR = /RLIMIT_NOFILE for self/;
const EVENTS_DROPPED = /inotify events will be dropped/;
const LEVEL_ERRORS = 1;
const LEVEL_WARNINGS = 2;
const MAX_LOG_BYTES = 4 << 20; // a user's CRIU can make its log arbitrarily large
const MAX_QUOTED_CHARACTERS = 300; // a longer CRIU error line would not help the user

/**
 * Checks whether CRIU can include a deleted but still open file in the images. `linkCount` is the number of
 * names that the file still has. `allocatedBytes` includes the tree's earlier deleted files.
 *
 * @returns the refusal, or undefined if CRIU can dump the file
 */
export function deletedFileReason(
  path: string,
  allocatedBytes: number,
  linkCount: number,
  holder: { pid: number; fd: number },
): Refusal | undefined {
  if (linkCount > 0) return refusal('deleted-file-has-other-link', { ...holder, path });
  if (allocatedBytes <= GHOST_LIMIT_MIB << 20) return undefined;
  return refusal('deleted-file-too-large', {
    ...holder,
    path,
    sizeMiB: Math.ceil(allocatedBytes / (1 << 20)),
    limitMiB: GHOST_LIMIT_MIB,
  });
}

// TCP connections, including connections that are not yet accepted, stay on the home node and are relayed by
// the network proxy (native/sandbox/netproxy). CRIU therefore restores fresh, unconnected sockets in their place.
const SOCKET_OPTIONS = { tcp_close: true, tcp_skip_in_flight: true } as const;

// Makes krg-skip.so omit CRIU's scan for TCP sockets. As in native/migration/preload/tcp-scan.c.
const NO_TCP_KEY = 'krg[no-tcp-sockets]';

// How long CRIU may take to attach to all threads: its own default, plus the time that a busy machine needs for
// many threads.
const SEIZE_TIMEOUT_S = 10;
const THREADS_PER_SECOND = 100;

export interface DumpOptions {
  /** The approximate number of threads in the tree. */
  readonly threadCount?: number;
  /** PID of the tree's root process, in the PID namespace in which CRIU runs. */
  readonly pid: number;
  readonly directory: string;
  readonly freezeCgroup: string;
  readonly channels: readonly Pick<ChannelPlan, 'kind' | 'key'>[];
  /**
   * Whether the tree holds file locks. CRIU refuses to dump such a tree unless its `file_locks` option is
   * set.
   */
  readonly hasFileLocks: boolean;
  /**
   * Additional `external` keys for CRIU: files that CRIU must not look up among its mounts, and sockets whose
   * peer CRIU must not look for.
   */
  readonly externalKeys?: readonly string[];
  /** False shortens the dump of a tree that has no TCP socket. */
  readonly mayHaveTcpSockets?: boolean;
  /**
   * The directory of the last pre-copy round, relative to `directory`. Pages that were not written since that
   * round are not dumped again.
   */
  readonly parent?: string | undefined;
  /** Whether CRIU runs with a user's credentials instead of root's. */
  readonly isUnprivileged?: boolean;
}

export interface RestoreOptions {
  readonly directory: string;
  /**
   * True for post-copy: the images lack some memory, which krg-pages supplies later. krg-pages listens for
   * CRIU in the image directory.
   */
  readonly isLazy: boolean;
  /** Whether CRIU runs with a user's credentials instead of root's. */
  readonly isUnprivileged?: boolean;
  readonly inherit: readonly { readonly fd: number; readonly kind: string; readonly key: string }[];
}

/**
 * Encodes the request to dump a process tree that is in a frozen cgroup. The cgroup remains frozen after the
 * dump.
 */
export function dumpRequest(options: DumpOptions): Buffer {
  return encodeCriuRequest(CRIU_REQUEST.dump, {
    ...NO_DESCRIPTOR,
    images_dir: options.directory,
    ...(options.isUnprivileged === true ? { unprivileged: true } : {}),
    log_file: DUMP_LOG,
    log_level: LEVEL_WARNINGS,
    pid: options.pid,
    shell_job: true,
    ...SOCKET_OPTIONS,
    leave_running: true,
    freeze_cgroup: options.freezeCgroup,
    timeout: SEIZE_TIMEOUT_S + Math.floor((options.threadCount ?? 0) / THREADS_PER_SECOND),
    manage_cgroups_mode: CGROUPS_IGNORED,
    ghost_limit: GHOST_LIMIT_MIB << 20,
    ...(options.hasFileLocks ? { file_locks: true } : {}),
    ...(options.parent === undefined ? {} : { track_mem: true, parent_img: options.parent }),
    external: [
      ...new Set(options.channels.filter((channel) => channel.kind !== 'file').map((channel) => channel.key)),
      ...(options.externalKeys ?? []),
      ...(options.mayHaveTcpSockets === false ? [NO_TCP_KEY] : []),
    ],
  });
}

/**
 * Encodes the restore request. The shim (the parent of the tree on the target node) sends the request to a
 * CRIU worker. The worker is the shim's child, and `rst_sibling` makes the restored root process the shim's
 * child too. With `notify_scripts`, CRIU waits for the shim's reply before any restored process runs.
 */
export function restoreRequest(options: RestoreOptions): Buffer {
  return encodeCriuRequest(CRIU_REQUEST.restore, {
    ...NO_DESCRIPTOR,
    images_dir: options.directory,
    ...(options.isUnprivileged === true ? { unprivileged: true } : {}),
    // Device permissions differ between nodes. krg itself compares the permissions of all other files.
    skip_file_rwx_check: true,
    log_file: RESTORE_LOG,
    log_level: LEVEL_ERRORS,
    shell_job: true,
    ...SOCKET_OPTIONS,
    rst_sibling: true,
    manage_cgroups_mode: CGROUPS_IGNORED,
    notify_scripts: true,
    file_locks: true,
    ...(options.isLazy ? { lazy_pages: true } : {}),
    inherit_fd: options.inherit.map((entry) => ({ fd: entry.fd, key: inheritKey(entry.kind, entry.key) })),
  });
}

// CRIU names an external Unix socket unix[INODE] in a dump request, but socket:[INODE] in a restore request.
function inheritKey(kind: string, key: string): string {
  return kind === 'sock' ? key.replace(/^unix\[/, 'socket:[') : key;
}

/**
 * Returns the first error line of a CRIU log, without its timestamp and source position, or undefined if the
 * log has no error other than `HARMLESS_ERROR`.
 */
export function firstError(log: string): string | undefined {
  const line = log.split('\n').find((text) => /Error \(/.test(text) && !HARMLESS_ERROR.test(text));
  return line
    ?.slice(0, 2 * MAX_QUOTED_CHARACTERS)
    .replace(/\(\d+\.\d+\)\s*(\d+:\s*)?(?=Error \()|^\s*\d+:\s*/, '')
    .replace(/Error \([^)]*\):\s*/, '')
    .slice(0, MAX_QUOTED_CHARACTERS)
    .replace(/\p{Cc}/gu, '?'); // the text may go to root's terminal
}

/**
 * Checks whether a successful dump lost state and must not be used. CRIU only warns about dropped inotify
 * events, which is why the dump log includes warnings.
 *
 * @returns the refusal, or undefined if the dump is complete
 */
export function incompleteDumpRefusal(pid: number, directory: string): Refusal | undefined {
  if (!EVENTS_DROPPED.test(readLog(directory, 'dump'))) return undefined;
  return refusal('unread-inotify-events', { pid });
}

function readLog(directory: string, step: 'dump' | 'restore'): string {
  return readLogFile(join(directory, step === 'dump' ? DUMP_LOG : RESTORE_LOG));
}

/** Returns at most `MAX_LOG_BYTES` from the start of a CRIU log, or an empty string if the log is missing. */
export function readLogFile(path: string): string {
  try {
    const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW);
    try {
      const head = Buffer.allocUnsafe(Math.min(fstatSync(file).size, MAX_LOG_BYTES));
      return head.toString('latin1', 0, readSync(file, head));
    } finally {
      closeSync(file);
    }
  } catch {
    return ''; // CRIU failed before opening its log, or the log is a link to a pipe
  }
}

/**
 * Returns the error message for a failed dump or restore. The message comes from CRIU's log in the image
 * directory, else from `earlyOutput` (CRIU's output before the log was opened), else from the exit status.
 */
export function explainFailure(
  directory: string,
  step: 'dump' | 'restore',
  status: number | null,
  earlyOutput = '',
): string {
  return (
    firstError(readLog(directory, step)) ??
    firstError(earlyOutput) ??
    `criu ${step} exited with status ${status ?? 'unknown'}`
  );
}

/** Returns the arguments for `criu check` of one feature. CRIU exits with 0 if the feature is supported. */
export function featureArguments(feature: string): string[] {
  return ['check', '--feature', feature];
}
