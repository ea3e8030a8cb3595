// CRIU's pre-dump, a round of memory that is sent ahead: the request, and what CRIU says it did.
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CGROUPS_IGNORED, CRIU_REQUEST, encodeCriuRequest, NO_DESCRIPTOR, PRE_DUMP_MODE_READ } from './rpc';
import { bytesIn, entriesOf, numberIn } from './image-format';

const PREDUMP_LOG = 'pre-dump.log';
const PAGE_BYTES = 4096;
// A thread that cannot be stopped keeps all the others stopped for as long as CRIU waits for it.
const STOP_TIMEOUT_S = 2;
const LEVEL_ERRORS = 1;
const STATS = 'stats-dump';
// stats.proto of CRIU's images/: stats_entry.dump is 1; of dump_stats_entry:
const DUMP = 1;
const PAGES_WRITTEN = 7;
const SHARED_PAGES_WRITTEN = 14;
const PAGEMAP = /^pagemap-\d+\.img$/;

export interface PreDumpOptions {
  /** PID of the root as the namespace sees it in which criu runs. */
  readonly pid: number;
  readonly directory: string;
  readonly freezeCgroup: string;
  /** Directory of the round before, from this one; undefined in the first round. */
  readonly previous: string | undefined;
}

/**
 * The request for a round on a unit that a frozen cgroup holds; after it the unit is still frozen by that
 * cgroup. Memory is read after CRIU has let go of the unit: what the unit writes meanwhile counts for the
 * next round. Without track_mem CRIU aborts in the middle on a kernel that does not track; with it, it
 * refuses before it touches anything.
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

/** What CRIU wrote of a round's log; empty when it did not even open it. */
export function preDumpLog(directory: string): string {
  const file = join(directory, PREDUMP_LOG);
  return existsSync(file) ? readFileSync(file, 'latin1') : '';
}

/**
 * Whether CRIU has let go of the processes: it opens their memory's images right after that, and reads on
 * while they may run.
 */
export function hasReleasedProcesses(directory: string): boolean {
  return readdirSync(directory).some((name) => PAGEMAP.test(name));
}

/** Bytes of memory that CRIU says it wrote into this directory; undefined when it says nothing. */
export function readDumpedBytes(directory: string): number | undefined {
  const file = join(directory, STATS);
  return existsSync(file) ? dumpedBytesOf(readFileSync(file)) : undefined;
}

/** The same on the bytes of the image. */
export function dumpedBytesOf(image: Buffer): number | undefined {
  const dump = entriesOf(image).map(({ message }) => bytesIn(message, DUMP))[0];
  return dump === undefined
    ? undefined
    : PAGE_BYTES * ((numberIn(dump, PAGES_WRITTEN) ?? 0) + (numberIn(dump, SHARED_PAGES_WRITTEN) ?? 0));
}
