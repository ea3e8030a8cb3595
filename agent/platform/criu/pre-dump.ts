// Builds the request for CRIU's pre-dump and reads the results. A pre-dump is one round of pre-copy: CRIU
// copies the memory of a process tree that continues to run, to shorten the downtime of the migration. See
// docs/design/memory-transfer.md.
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CGROUPS_IGNORED, CRIU_REQUEST, encodeCriuRequest, NO_DESCRIPTOR, PRE_DUMP_MODE_READ } from './rpc';
import { readLogFile } from './criu';
import { bytesIn, entriesOf, numberIn, readImage } from './image-format';

const PREDUMP_LOG = 'pre-dump.log';
const PAGE_BYTES = 4096;
// While CRIU waits for a thread that cannot be stopped, all other threads stay stopped. This timeout bounds
// the wait.
const STOP_TIMEOUT_S = 2;
const LEVEL_ERRORS = 1;
const STATS = 'stats-dump';
// Field numbers from CRIU's images/stats.proto: stats_entry.dump, and then two fields of dump_stats_entry.
const DUMP = 1;
const PAGES_WRITTEN = 7;
const SHARED_PAGES_WRITTEN = 14;
const PAGEMAP = /^pagemap-\d+\.img$/;

export interface PreDumpOptions {
  /** PID of the tree's root process, in the PID namespace in which CRIU runs. */
  readonly pid: number;
  readonly directory: string;
  readonly freezeCgroup: string;
  /** The directory of the previous round, relative to `directory`. Undefined in the first round. */
  readonly previous: string | undefined;
}

/**
 * Encodes the request for one round on a tree that is in a frozen cgroup. CRIU leaves the cgroup frozen. CRIU
 * copies the memory after detaching from the processes, and pages that are written meanwhile belong to the
 * next round. Only for trees of root's, because this CRIU runs as root.
 *
 * With `track_mem`, CRIU fails before touching the processes if the kernel cannot track dirty pages. Without
 * the option, CRIU would abort midway.
 */
export function preDumpRequest({ pid, directory, freezeCgroup, previous }: PreDumpOptions): Buffer {
  return encodeCriuRequest(CRIU_REQUEST.singlePreDump, {
    ...NO_DESCRIPTOR,
    images_dir: directory,
    log_file: PREDUMP_LOG,
    log_level: LEVEL_ERRORS,
    pid,
    shell_job: true,
    track_mem: true,
    pre_dump_mode: PRE_DUMP_MODE_READ,
    freeze_cgroup: freezeCgroup,
    manage_cgroups_mode: CGROUPS_IGNORED,
    timeout: STOP_TIMEOUT_S,
    ...(previous === undefined ? {} : { parent_img: previous }),
  });
}

/** Returns CRIU's log of a round, or an empty string if CRIU did not create the log. */
export function preDumpLog(directory: string): string {
  return readLogFile(join(directory, PREDUMP_LOG));
}

/**
 * Whether CRIU has detached from the processes, so that they may run while CRIU reads their memory. CRIU
 * creates the pagemap images immediately after detaching.
 */
export function hasReleasedProcesses(directory: string): boolean {
  return readdirSync(directory).some((name) => PAGEMAP.test(name));
}

/**
 * Returns the bytes of memory that CRIU wrote into the directory, according to CRIU's statistics. Returns
 * undefined if there are no statistics.
 */
export function readDumpedBytes(directory: string): number | undefined {
  const file = join(directory, STATS);
  return existsSync(file) ? dumpedBytesOf(readImage(file)) : undefined;
}

/** Returns the bytes of private and shared memory written, given the contents of CRIU's stats-dump image. */
export function dumpedBytesOf(image: Buffer): number | undefined {
  const dump = entriesOf(image).map(({ message }) => bytesIn(message, DUMP))[0];
  return dump === undefined
    ? undefined
    : PAGE_BYTES * ((numberIn(dump, PAGES_WRITTEN) ?? 0) + (numberIn(dump, SHARED_PAGES_WRITTEN) ?? 0));
}
