// Gives the guests of a workstation idle CPU and I/O priority. The priority belongs to the top-level cgroup
// `krg-idle` (see cgroups.ts), so a guest's nice value, scheduling policy and I/O priority never change, and
// only root can take a guest out. If a controller is on cgroup v1, the same processes also join a cgroup of
// that name in the controller's hierarchy.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import { homeOf } from '../../../proto/pid';
import type { Config } from '../config/config';
import { Cgroups, IDLE_CGROUP } from './cgroups';
import { attempt, RESET_ON_FORK } from './proc/proc';
import { identifyProcesses } from './proc/process-ref';
import { readMountTable } from './proc/read-text';

const RLIMIT_RTPRIO = 14;
const REAL_TIME_POLICIES = new Set([1, 2, 6]); // SCHED_FIFO, SCHED_RR, SCHED_DEADLINE
/** Each file exists only with one cgroup version and one I/O scheduler. */
const IO_SETTINGS = {
  'io.prio.class': 'idle',
  'io.weight': '1',
  'io.bfq.weight': '1',
  'blkio.prio.class': 'idle',
  'blkio.bfq.weight': '1',
};
/** A tenth of the default weight, in cgroup v2 and v1. A busy owner keeps 91 % of a CPU. */
const MIGRATION_WEIGHTS = { 'cpu.weight': '10', 'cpu.shares': '102' };

/**
 * Returns whether a tree or task gets idle priority on this node. Pure.
 *
 * @param filesNode the node that serves the tree's files, which differs from the home node for a guest's child
 */
export function mustRunIdle(
  { node, workstation }: Pick<Config, 'node' | 'workstation'>,
  pid: number,
  filesNode = node.id,
): boolean {
  return workstation.owner_policy !== 'share' && (homeOf(pid) !== node.id || filesNode !== node.id);
}

/**
 * Returns a refusal if a program has or may take a real-time policy, which no cgroup weight restrains. Pure.
 *
 * @param hardLimits the program's hard resource limits, by RLIMIT_* number
 * @param policies the scheduling policies of the program's threads
 */
export function whyNotIdle(hardLimits: readonly number[], policies: readonly number[]): Refusal | undefined {
  const isRealTime = policies.some((policy) => REAL_TIME_POLICIES.has(policy & ~RESET_ON_FORK));
  return isRealTime || (hardLimits[RLIMIT_RTPRIO] ?? 0) !== 0 ? refusal('real-time-guest') : undefined;
}

/** Returns the mount point of a cgroup v1 controller in the text of /proc/PID/mountinfo. Pure. */
export function findV1Mount(mountinfo: string, controller: string): string | undefined {
  const hasController = (line: string): boolean =>
    / - cgroup \S+ (\S+)$/.exec(line)?.[1]?.split(',').includes(controller) === true;
  return mountinfo.split('\n').filter(hasController).at(-1)?.split(' ')[4]; // a later mount covers the others
}

export class IdlePriority {
  private isRaised = false;
  /** The idle cgroups in v1 hierarchies, while they are in use. */
  private v1Paths: readonly string[] | undefined;

  /** @param path the idle cgroup in cgroup v2 */
  constructor(private readonly path: string) {}

  /**
   * Creates the idle cgroup in cgroup v2, and enables the controllers that the system offers. Returns false if
   * neither cgroup version has a cpu controller.
   */
  prepare(): boolean {
    mkdirSync(this.path, { recursive: true });
    const root = dirname(this.path);
    // In a container, the root is an ordinary cgroup. If such a cgroup has processes, the cpu controller would
    // make the cgroup threaded, and no guest could join its children.
    const mayEnable = !existsSync(join(root, 'cgroup.type')) || Cgroups.pidsIn(root).length === 0;
    for (const controller of mayEnable ? ['cpu', 'io'] : [])
      attempt(() => writeFileSync(join(root, 'cgroup.subtree_control'), `+${controller}`));
    this.configure(this.path);
    return existsSync(join(this.path, 'cpu.idle')) || findV1Paths(['cpu']).length > 0;
  }

  /**
   * Adds the processes of the idle cgroup to the v1 cgroups, and removes those cgroups after the last process.
   * A child inherits its cgroups, so only a new guest or task needs this call.
   */
  syncV1(): void {
    const events = attempt(() => readFileSync(join(this.path, 'cgroup.events'), 'latin1')) ?? '';
    if (!events.includes('populated 1')) {
      for (const path of this.v1Paths ?? []) Cgroups.remove(path);
      this.v1Paths = undefined;
      return;
    }
    const isNew = this.v1Paths === undefined;
    for (const path of (this.v1Paths ??= findV1Paths(['cpu', 'blkio']))) {
      if (mkdirSync(path, { recursive: true }) !== undefined || isNew) this.configure(path);
      const members = new Set(Cgroups.pidsIn(path));
      const missing = Cgroups.pidsInSubtree(this.path).filter((pid) => !members.has(pid));
      // The kernel may refuse a real-time process, which only root can create here.
      for (const process of identifyProcesses(missing)) attempt(() => Cgroups.tryAdd(path, process));
    }
  }

  /**
   * Raises the guests to a small CPU weight, or returns them to idle priority. A freeze, a dump and a restore
   * execute in the guest's own threads, and would time out at idle priority on a busy machine.
   */
  setRaised(isRaised: boolean): void {
    if (isRaised === this.isRaised) return;
    this.isRaised = isRaised;
    for (const path of [this.path, ...(this.v1Paths ?? [])]) this.configure(path);
  }

  private configure(path: string): void {
    const cpuSettings = this.isRaised ? { 'cpu.idle': '0', ...MIGRATION_WEIGHTS } : { 'cpu.idle': '1' };
    for (const [file, value] of Object.entries({ ...cpuSettings, ...IO_SETTINGS }))
      if (existsSync(join(path, file))) attempt(() => writeFileSync(join(path, file), value));
  }
}

function findV1Paths(controllers: readonly string[]): string[] {
  const mountinfo = readMountTable().text;
  return controllers
    .flatMap((name) => findV1Mount(mountinfo, name) ?? [])
    .map((mount) => join(mount, IDLE_CGROUP));
}
