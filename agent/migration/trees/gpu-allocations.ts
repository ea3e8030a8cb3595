// Allocates this node's GPUs to jobs (`krgrun --gpus`), whichever node is a job's home. An allocation has no
// release message that could be lost: the allocation lasts while the kernel shows a process of the job.
// See docs/design/gpus-and-labels.md.
import { join } from 'node:path';
import { ok, refuse, type Result } from '../../../proto';
import type { Config } from '../../platform/config/config';
import { RecordStore } from '../../platform/daemon/record-store';
import { Cgroups } from '../../platform/linux/cgroups';
import { findGpuFiles, GpuDetector, type Gpu, type GpuFiles } from '../../platform/linux/gpus';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { attempt, isZombie, readStat } from '../../platform/linux/proc/proc';
import type { StartedProcess } from '../../platform/linux/proc/process-ref';
import type { UserFiles } from '../../platform/native/user-files';

interface Dependencies {
  readonly config: Pick<Config, 'node' | 'paths' | 'resources'>;
  readonly cgroups: Pick<Cgroups, 'path'>;
  readonly files: Pick<UserFiles, 'find'>;
}

/** The processes that keep an allocation alive. */
export interface GpuHolder {
  readonly pid: number;
  /** The job's first process, if the job runs on its home node. Such a process can change its cgroup. */
  readonly process?: StartedProcess;
  /** The job's cgroup, as a name for `Cgroups.path`. */
  readonly cgroup?: string;
}

interface AllocationRecord extends GpuHolder {
  readonly serial: number;
  readonly gpus: readonly Gpu[];
}

/** GPUs that are set aside for a job that is about to start. */
export interface GpuAllocation {
  readonly gpus: readonly Gpu[];
  /** The GPUs of this node that the job's user can open, including those of other jobs. */
  readonly accessible: readonly Gpu[];
  /** Returns the files that the job's sandbox needs. */
  files(): GpuFiles;
  /**
   * Call once the start has succeeded or failed. From then on, only the holder's processes keep the allocation.
   *
   * @param cgroup the job's cgroup, if the holder has not named the cgroup before
   */
  settle(cgroup?: string): void;
}

const DETECTION_TTL_MS = 5000; // a driver may be loaded after the agent has started

export class GpuAllocations {
  private readonly detector = new GpuDetector();
  private detected: { gpus: readonly Gpu[]; setting: unknown; expiresAtMs: number } | undefined;
  private readonly store: RecordStore<AllocationRecord>;
  private readonly records: Map<number, AllocationRecord>;
  /** The serials of the allocations that have not been settled. */
  private readonly starting = new Set<number>();
  private lastSerial: number;

  constructor(private readonly agent: Dependencies) {
    this.store = new RecordStore(join(agent.config.paths.state, 'gpus'), 'agent');
    this.records = new Map(this.store.readAll().map((record) => [record.serial, record]));
    this.lastSerial = Math.max(0, ...this.records.keys());
  }

  /** The GPUs of this node. */
  get all(): readonly Gpu[] {
    const { gpus: setting } = this.agent.config.resources;
    const nowMs = performance.now();
    if (this.detected?.setting !== setting || nowMs > this.detected.expiresAtMs)
      this.detected = { gpus: this.detector.list(setting), setting, expiresAtMs: nowMs + DETECTION_TTL_MS };
    return this.detected.gpus;
  }

  /** Returns the GPUs that no job holds. */
  listFree(): Gpu[] {
    const held = new Set(this.liveRecords().flatMap(({ gpus }) => gpus.map(({ device }) => device)));
    return this.all.filter(({ device }) => !held.has(device));
  }

  /** Returns the GPUs of the job whose first process has the PID. */
  heldBy(pid: number): readonly Gpu[] {
    return this.liveRecords().flatMap((record) => (record.pid === pid ? record.gpus : []));
  }

  /**
   * Sets aside `count` free GPUs that the user may open.
   *
   * @returns the allocation, or the refusal `gpus-busy`, `gpus-impossible` or `gpu-access-denied`
   * @throws if the record cannot be written
   */
  async allocate(holder: GpuHolder, count: number, user: FileUser | 'root'): Promise<Result<GpuAllocation>> {
    const { all } = this;
    const { config, files } = this.agent;
    const node = config.node.name;
    if (count > all.length) return refuse('gpus-impossible', { wanted: count, most: all.length });
    const found = await files.find(
      user,
      '/',
      all.map(({ device }) => device),
    );
    const accessible = all.filter((_gpu, index) => found[index]?.mayRead === true && found[index].mayWrite);
    const { device = '' } = all.find((gpu) => !accessible.includes(gpu)) ?? {};
    if (accessible.length < count)
      return refuse('gpu-access-denied', { device, node, uid: user === 'root' ? 0 : user.uid });
    const free = new Set(this.listFree().map((gpu) => gpu.device));
    const gpus = accessible.filter((gpu) => free.has(gpu.device)).slice(0, count);
    if (gpus.length < count) return refuse('gpus-busy', { node });
    const record = { ...holder, serial: ++this.lastSerial, gpus };
    this.save(record);
    this.starting.add(record.serial);
    return ok({
      gpus,
      accessible,
      files: () => findGpuFiles(gpus, config.resources.gpu_library_dirs),
      settle: (cgroup) => {
        this.starting.delete(record.serial);
        if (cgroup !== undefined) this.save({ ...record, cgroup });
      },
    });
  }

  /** Releases the GPUs of a krgrun that repeats its request, and so has not started its command. */
  releaseUnused({ outerPid, startTicks }: StartedProcess): void {
    for (const { serial, process } of this.records.values())
      if (process?.outerPid === outerPid && process.startTicks === startTicks) this.remove(serial);
  }

  private liveRecords(): AllocationRecord[] {
    for (const record of this.records.values())
      if (!this.starting.has(record.serial) && !this.hasProcesses(record)) this.remove(record.serial);
    return [...this.records.values()];
  }

  private hasProcesses({ process, cgroup }: GpuHolder): boolean {
    const stat = process && readStat(process.outerPid);
    if (stat !== undefined && stat.startTicks === process?.startTicks && !isZombie(stat)) return true;
    return cgroup !== undefined && Cgroups.isPopulated(this.agent.cgroups.path(cgroup));
  }

  private save(record: AllocationRecord): void {
    this.store.write(record.serial, record);
    this.records.set(record.serial, record);
  }

  private remove(serial: number): void {
    this.records.delete(serial);
    attempt(() => this.store.remove(serial));
  }
}
