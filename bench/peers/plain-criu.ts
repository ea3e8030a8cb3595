// The baseline for migrations and checkpoints: plain `criu dump` and `criu restore` of the same program on a
// single lab node, with the images in the node's /run (tmpfs).
import type { BenchLab } from '../measures/lab';

const IMAGES = '/run/krg-bench-images';

/** Returns the CRIU command that the node's agent is configured to use. */
export async function criuCommandOf(lab: BenchLab, node: string): Promise<string> {
  return /^command = "(.*)"$/m.exec(await lab.exec(node, ['cat', '/run/krg/krg.toml']))?.[1] ?? 'criu';
}

/**
 * Returns a shell script that dumps and then restores each process in turn, as a user would by hand. The
 * script may use all CPUs of the machine, because a migration can use the CPUs of two nodes.
 */
export function dumpAndRestoreScript(criu: string, pids: readonly number[]): string {
  return [
    'set -e',
    'taskset -cp 0-$(($(getconf _NPROCESSORS_CONF) - 1)) $$ >/dev/null',
    `mkdir -p ${IMAGES}`,
    `for pid in ${pids.join(' ')}; do`,
    `  ${criu} dump -t $pid -D ${IMAGES} -o dump.log --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
    '  while [ -e /proc/$pid ]; do :; done', // the PID is free only after the parent has reaped the process
    `  ${criu} restore -d -D ${IMAGES} -o restore.log --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
    `  rm -f ${IMAGES}/*`,
    'done',
  ].join('\n');
}

/** Returns a shell script that dumps a process and leaves the process running. */
function dumpScript(criu: string, pid: number): string {
  return [
    'set -e',
    `mkdir -p ${IMAGES}`,
    `${criu} dump -t ${pid} -D ${IMAGES} -o dump.log --leave-running --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
  ].join('\n');
}

/** Dumps a process with plain CRIU, and returns the total size of the images in bytes. */
export async function imageBytes(lab: BenchLab, criu: string, pid: number): Promise<number> {
  return Number(
    await lab.shell('n1', `${dumpScript(criu, pid)}\ncat ${IMAGES}/*.img | wc -c\nrm -rf ${IMAGES}`),
  );
}

/**
 * Returns the baseline script for a checkpoint: a dump that leaves the process running, followed by removal
 * of the images.
 */
export function plainCheckpointScript(criu: string, pid: number): string {
  return `${dumpScript(criu, pid)}\nrm -rf ${IMAGES}`;
}
