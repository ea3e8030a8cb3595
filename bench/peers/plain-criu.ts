// The peer of a move: plain `criu dump` and `criu restore` of the same program, one after the other in one
// node, images in its /run (tmpfs).
import type { BenchLab } from '../measures/lab';

const IMAGES = '/run/krg-bench-images';

/** The CRIU that the node's agent uses. */
export async function criuCommandOf(lab: BenchLab, node: string): Promise<string> {
  return /^command = "(.*)"$/m.exec(await lab.exec(node, ['cat', '/run/krg/krg.toml']))?.[1] ?? 'criu';
}

/**
 * A script that takes each of these processes through both, as one would by hand; all CPUs, as two nodes have
 * them.
 */
export function dumpAndRestoreScript(criu: string, pids: readonly number[]): string {
  return [
    'set -e',
    'taskset -cp 0-$(($(getconf _NPROCESSORS_CONF) - 1)) $$ >/dev/null',
    `mkdir -p ${IMAGES}`,
    `for pid in ${pids.join(' ')}; do`,
    `  ${criu} dump -t $pid -D ${IMAGES} -o dump.log --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
    '  while [ -e /proc/$pid ]; do :; done', // its parent must have reaped it
    `  ${criu} restore -d -D ${IMAGES} -o restore.log --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
    `  rm -f ${IMAGES}/*`,
    'done',
  ].join('\n');
}

/** A script that writes all images of a process, which goes on afterwards. */
function dumpScript(criu: string, pid: number): string {
  return [
    'set -e',
    `mkdir -p ${IMAGES}`,
    `${criu} dump -t ${pid} -D ${IMAGES} -o dump.log --leave-running --manage-cgroups=ignore </dev/null >/dev/null 2>&1`,
  ].join('\n');
}

/** The bytes of those. */
export async function imageBytes(lab: BenchLab, criu: string, pid: number): Promise<number> {
  return Number(
    await lab.shell('n1', `${dumpScript(criu, pid)}\ncat ${IMAGES}/*.img | wc -c\nrm -rf ${IMAGES}`),
  );
}

/** The peer of a save. */
export function plainCheckpointScript(criu: string, pid: number): string {
  return `${dumpScript(criu, pid)}\nrm -rf ${IMAGES}`;
}
