// CRIU's requests for a dump and a restore, its version, and its log, of which a failure is one sentence.
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { execFileSync } from '../linux/child-process';
import { ptraceRefusalReason } from './kernel-settings';
import { CGROUPS_IGNORED, CRIU_REQUEST, encodeCriuRequest, NO_DESCRIPTOR } from './rpc';
import type { ChannelPlan } from '../native/channel';

const GHOST_LIMIT_MIB = 256; // deleted-but-open files travel inside the images up to this size
const DUMP_LOG = 'dump.log';
/** In the directory of the images. */
export const RESTORE_LOG = 'restore.log';
// CRIU says this wherever root lacks CAP_SYS_RESOURCE, and goes on
const HARMLESS_ERROR = /RLIMIT_NOFILE for self/;
const EVENTS_DROPPED = /inotify events will be dropped/;
const LEVEL_ERRORS = 1;
const LEVEL_WARNINGS = 2;
const MAX_QUOTED_CHARACTERS = 300; // of CRIU's error line in a sentence; more does not help a person

/**
 * Why CRIU would not dump an open file whose name was removed; undefined when it takes the file along.
 * `names`: those it has left.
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

// Connections and who has called a server stay at home (native/netproxy): CRIU makes new sockets for them.
const SOCKET_OPTIONS = { tcp_close: true, tcp_skip_in_flight: true } as const;

export interface DumpOptions {
  /** PID of the root as the namespace sees it in which criu runs. */
  readonly pid: number;
  readonly directory: string;
  readonly freezeCgroup: string;
  readonly channels: readonly Pick<ChannelPlan, 'kind' | 'key'>[];
  /**
   * Files are locked through its descriptors. CRIU refuses those unless it is told to take the locks along.
   */
  readonly hasFileLocks: boolean;
  /** CRIU's names of files that it must not look for among its mounts, and of sockets whose other end it must not look for. */
  readonly externalKeys?: readonly string[];
  /**
   * Directory of the last round that sent memory ahead, from `directory`: what was not written since is not
   * dumped again.
   */
  readonly parent?: string | undefined;
  /** CRIU has the rights of a user. */
  readonly isUnprivileged?: boolean;
}

export interface RestoreOptions {
  readonly directory: string;
  /** Memory is missing from the images: krg-pages waits for CRIU in their directory. */
  readonly isLazy: boolean;
  /** CRIU has the rights of a user. */
  readonly isUnprivileged?: boolean;
  readonly inherit: readonly { readonly fd: number; readonly kind: string; readonly key: string }[];
}

/**
 * The request to dump a unit that a frozen cgroup holds; after it the unit is still frozen by that cgroup.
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
    manage_cgroups_mode: CGROUPS_IGNORED,
    ghost_limit: GHOST_LIMIT_MIB << 20,
    ...(options.hasFileLocks ? { file_locks: true } : {}),
    ...(options.parent === undefined ? {} : { track_mem: true, parent_img: options.parent }),
    external: [
      ...new Set(options.channels.filter((channel) => channel.kind !== 'file').map((channel) => channel.key)),
      ...(options.externalKeys ?? []),
    ],
  });
}

/**
 * The request to restore, sent by the shim to a worker that is its child: so is the restored root. CRIU asks
 * the shim before anything runs.
 */
export function restoreRequest(options: RestoreOptions): Buffer {
  return encodeCriuRequest(CRIU_REQUEST.restore, {
    ...NO_DESCRIPTOR,
    images_dir: options.directory,
    ...(options.isUnprivileged === true ? { unprivileged: true } : {}),
    skip_file_rwx_check: true, // nodes differ in those of devices; of all other files krg compares them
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

// An external Unix socket is named unix[INO] at dump and socket:[INO] at restore.
function inheritKey(kind: string, key: string): string {
  return kind === 'sock' ? key.replace(/^unix\[/, 'socket:[') : key;
}

/** First error line of a CRIU log, without time stamp and source position; undefined when there is none. */
export function firstError(log: string): string | undefined {
  const line = log.split('\n').find((text) => /Error \(/.test(text) && !HARMLESS_ERROR.test(text));
  return line
    ?.replace(/^\(\d+\.\d+\)\s*/, '')
    .replace(/^\s*\d+:\s*/, '')
    .replace(/Error \([^)]*\):\s*/, '')
    .slice(0, MAX_QUOTED_CHARACTERS);
}

/**
 * Why a dump that succeeded must not be used: CRIU only warns (hence -v2) of what it leaves out. Undefined
 * when it is complete.
 */
export function incompleteDumpRefusal(pid: number, directory: string): Refusal | undefined {
  if (!EVENTS_DROPPED.test(readLog(directory, 'dump'))) return undefined;
  return refusal('unread-inotify-events', { pid });
}

function readLog(directory: string, step: 'dump' | 'restore'): string {
  try {
    return readFileSync(join(directory, step === 'dump' ? DUMP_LOG : RESTORE_LOG), 'latin1');
  } catch {
    return ''; // criu did not even open its log: the status has to do
  }
}

/** What CRIU says went wrong, from the log it left in the images directory; `said`: what it said before it had that. */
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

/** Arguments of `criu check` for one feature; its exit status is the answer. */
export function featureArguments(feature: string): string[] {
  return ['check', '--feature', feature];
}

const VERSION_TIMEOUT_MS = 3000;
const VERSION_RETRY_MS = 60_000;
const versions = new Map<string, { readonly version: string | undefined; readonly atMs: number }>();

/**
 * Version of this criu, such as "4.2.1"; undefined when it does not run. Asked once as long as the file does
 * not change; one that did not answer, which a busy machine is reason enough for, is asked again after a minute.
 */
export function criuVersion(command: string, nowMs = performance.now()): string | undefined {
  const stats = statSync(command, { throwIfNoEntry: false });
  if (stats === undefined) return undefined;
  const key = `${stats.dev}:${stats.ino}:${stats.mtimeMs}`;
  const cached = versions.get(key);
  if (cached !== undefined && (cached.version !== undefined || nowMs - cached.atMs < VERSION_RETRY_MS))
    return cached.version;
  const version = queryVersion(command);
  versions.set(key, { version, atMs: nowMs });
  return version;
}

/** Why CRIU can dump nothing on this node, which the sentence calls "there"; undefined when it can. */
export function dumpUnavailableReason(command: string): Refusal | undefined {
  return criuVersion(command) === undefined
    ? refusal('criu-unavailable', { command })
    : ptraceRefusalReason(false);
}

function queryVersion(command: string): string | undefined {
  try {
    return /^Version: (\S+)/m.exec(
      execFileSync(command, ['--version'], {
        encoding: 'latin1',
        timeout: VERSION_TIMEOUT_MS,
        stdio: ['ignore', 'pipe', 'ignore'],
      }),
    )?.[1];
  } catch {
    return undefined; // it does not start, which is all there is to know
  }
}

/** Whether images of `there` may mean nothing to the criu `here`: it only promises to read older ones. */
export function isOlderVersion(version: string, reference: string): boolean {
  const numbers = (version: string): number[] =>
    version.split('.').map((part) => Number.parseInt(part, 10) || 0);
  const [versionParts, referenceParts] = [numbers(version), numbers(reference)];
  const at = [0, 1, 2].find((index) => (versionParts[index] ?? 0) !== (referenceParts[index] ?? 0));
  return at !== undefined && (versionParts[at] ?? 0) < (referenceParts[at] ?? 0);
}
