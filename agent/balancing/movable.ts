// Which processes of this node the scheduler may move, and what it must know of each: load, memory, age,
// obstacles.
import { homeNode } from '../../proto';
import { hasCapability } from '../../proto/capabilities';
import { jointSets, mayRunOn, type NodeSets } from '../../proto/node-sets';
import { formatRefusal } from '../../proto/errors';
import { moveCostMs } from '../../scheduler/load/move-cost';
import { waitsMoreThanComputes } from '../../scheduler/load/file-waits';
import { spreads } from '../../scheduler/load/program-lifetimes';
import type { ProcessSample } from '../../scheduler/load/samples';
import { talksTooMuch, trafficRate, type Traffic } from '../../scheduler/load/traffic';
import { rateText } from '../../scheduler/state/quantities';
import type { Agent } from '../tasks/agent';
import type { CapabilityStore, Rights } from '../units/capability-store';
import { jobAbove } from '../units/job-members';
import type { NodeProcess } from '../linux/process-table';
import { withoutHosts } from '../cluster/hosts';
import { readPosixLocks } from '../linux/proc/machine';
import { readUptimeMs, TICK_MS } from '../linux/proc/proc';
import { readIoBytes } from '../linux/proc/threads';
import type { LoadSample } from './sampler';
import { beginsPrograms, oneWayNodes } from '../migration/outgoing/relied-features';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import { DescriptorIndex } from '../preflight/descriptor-index';
import { lockReason } from '../preflight/unit-facts';

const REASON_KEPT_MS = 5000; // obstacles are looked up at most this often; the move itself checks again
const SECOND_LOOK_MS = 1000; // only then it is known how much a program talks
const NOT_LOOKED_AT = 'it has just begun to compute';
const BUSY_CPUS = 0.05; // an idle process is no candidate, so nothing of it needs to be read

interface Reason {
  readonly startTicks: number;
  readonly untilMs: number;
  readonly text: string | undefined;
  readonly traffic?: Traffic;
}

interface Counted {
  readonly startTicks: number;
  readonly atMs: number;
  readonly bytes: number;
}

export class MovableProcesses {
  private readonly reasons = new Map<number, Reason>();
  private readonly inOut = new Map<number, Counted>();
  private readonly rights = new WeakMap<NodeProcess, Rights>();
  /** Nodes without a way back, by the home; for one look at all. */
  private readonly oneWay = new Map<number, readonly number[]>();

  constructor(
    private readonly agent: Agent,
    private readonly unitInspector: UnitInspector,
    private readonly capabilities: CapabilityStore,
    /** Instructions that programs of a node may rely on. */
    private readonly featuresOf: (node: number) => readonly string[],
  ) {
    capabilities.on('changed', (process) => this.rights.delete(process));
  }

  // What begins programs stays where those could come home from.
  private withWayHome(nodes: NodeSets, root: NodeProcess, unit: readonly NodeProcess[]): NodeSets {
    if (!beginsPrograms([root, ...unit.filter((member) => member !== root)])) return nodes;
    const { nodes: all, self } = this.agent.peers;
    const home = homeNode(root.pid) ?? self.id;
    const oneWay = this.oneWay.get(home) ?? oneWayNodes(home, all, self.id, this.featuresOf);
    this.oneWay.set(home, oneWay);
    return oneWay.length === 0 ? nodes : { ...nodes, deny: [...(nodes.deny ?? []), ...oneWay] };
  }

  /** One sample a unit that is allowed to move by itself; `nowMs` is the scheduler's clock. */
  samples(load: LoadSample, nowMs: number): ProcessSample[] {
    this.oneWay.clear();
    const units = this.agent.table
      .all()
      .filter((process) => this.isRoot(process))
      .map((root) => ({ root, members: this.agent.table.unitOf(root) }));
    const isBusy = (process: NodeProcess): boolean => (load.usage.get(process.hostPid)?.runnable ?? 0) > 0;
    const allowed = units.filter(
      ({ root, members }) => this.rightsNow(root, members.some(isBusy)).mayMigrate,
    );
    let index: DescriptorIndex | undefined;
    const lookUp = (): DescriptorIndex => (index ??= new DescriptorIndex(this.agent));
    const uptimeMs = readUptimeMs();
    const samples = allowed.map(({ root, members }) =>
      this.sample(root, members, load, { nowMs, uptimeMs }, lookUp),
    );
    this.forgetEnded(new Set(allowed.map(({ root }) => root.hostPid)));
    return samples;
  }

  // A body moves as a whole, so only its root counts; natives each head a unit of their own.
  private isRoot(process: NodeProcess): boolean {
    // a krgrun whose task moves without it
    if (process.place === 'native') return this.agent.tasks.nodeOf(process.pid) === undefined;
    return process.place === 'guest' && this.agent.bodies.get(process.pid) !== undefined;
  }

  // Read again while it runs: it may have been put into another cgroup by others than the store, as one that
  // moves is.
  private rightsNow(process: NodeProcess, isBusy: boolean): Rights {
    const known = isBusy ? undefined : this.rights.get(process);
    const rights = known ?? this.capabilities.rights(process);
    this.rights.set(process, rights);
    return rights;
  }

  private sample(
    root: NodeProcess,
    unit: readonly NodeProcess[],
    load: LoadSample,
    { nowMs, uptimeMs }: { nowMs: number; uptimeMs: number },
    index: () => DescriptorIndex,
  ): ProcessSample {
    const cpus = unit.reduce((sum, member) => sum + (load.usage.get(member.hostPid)?.cpus ?? 0), 0);
    const runnable = unit.reduce((sum, member) => sum + (load.usage.get(member.hostPid)?.runnable ?? 0), 0);
    const nodes = jointSets(unit.map((member) => this.rightsNow(member, false).nodes));
    const fileWaits = this.fileWaits(root.pid);
    const wantsAway = !mayRunOn(nodes, this.agent.peers.self.id) || waitsMoreThanComputes(fileWaits, cpus);
    const cantMove =
      runnable >= BUSY_CPUS || wantsAway
        ? this.obstacle(root, unit, { load, nodes }, () => this.reason(root, nowMs, index))
        : undefined;
    const body = this.agent.bodies.get(root.pid)?.record;
    const ageMs = uptimeMs - root.stat.startTicks * TICK_MS;
    const rssBytes = unit.reduce((sum, member) => sum + member.stat.rssBytes, 0);
    return {
      pid: root.pid,
      name: root.stat.comm,
      load: cpus,
      movable: cantMove === undefined,
      cantMove,
      rssBytes,
      runnable,
      bornAtMs: nowMs - (body === undefined ? ageMs : Date.now() - body.bornMs),
      cpuMs: (body?.cpuMsBefore ?? 0) + unit.reduce((sum, member) => sum + member.stat.cpuTicks * TICK_MS, 0),
      ...withoutHosts(this.withWayHome(nodes, root, unit), this.agent.peers, {
        pid: root.pid,
        isRoots: unit.some(({ uid }) => uid === 0),
      }),
      moves: body?.nmigs ?? 0,
      moveCostMs: moveCostMs(rssBytes, this.agent.bandwidth.average, this.agent.bandwidth.fixedMs),
      priority: root.stat.nice,
      fileWaits,
      ioBytesPerS: this.ioRate(root, runnable, nowMs),
      arrivedAtMs: nowMs - (body === undefined ? ageMs : Date.now() - body.arrivedMs),
      lastMovedAtMs: body === undefined ? undefined : nowMs - (Date.now() - body.arrivedMs),
    };
  }

  // Each has its part: the room does not tell them apart.
  private fileWaits(pid: number): number | undefined {
    const { bodies, rooms } = this.agent;
    const { room: { id: room } = {}, filesOf } = bodies.get(pid)?.record ?? {};
    if (room === undefined || filesOf !== undefined) return undefined; // its home does not take it back
    return rooms.waitsIn(room) / bodies.all().filter(({ record }) => record.room?.id === room).length;
  }

  // Since it was busy last; undefined the first time.
  private ioRate({ hostPid, stat }: NodeProcess, runnable: number, nowMs: number): number | undefined {
    if (runnable < BUSY_CPUS) return undefined;
    const bytes = readIoBytes(hostPid);
    const before = this.inOut.get(hostPid);
    if (bytes === undefined) return undefined;
    this.inOut.set(hostPid, { startTicks: stat.startTicks, atMs: nowMs, bytes });
    if (before === undefined || before.startTicks !== stat.startTicks || nowMs <= before.atMs)
      return undefined;
    return (1000 * Math.max(0, bytes - before.bytes)) / (nowMs - before.atMs);
  }

  private obstacle(
    root: NodeProcess,
    unit: readonly NodeProcess[],
    { load, nodes }: { load: LoadSample; nodes: NodeSets },
    reason: () => string | undefined,
  ): string | undefined {
    const mayStay = mayRunOn(nodes, this.agent.peers.self.id);
    return (
      (mayStay
        ? (this.partOfJob(root) ??
          this.spreads(root, unit, load) ??
          this.agent.homeStays.why(root.pid, performance.now()))
        : undefined) ?? reason()
    );
  }

  private partOfJob(root: NodeProcess): string | undefined {
    const job = jobAbove(this.agent.table, this.capabilities, root);
    return job && `it is saved as one with ${job.pid} (${job.stat.comm}), and moves with that (SURVIVE)`;
  }

  private spreads(root: NodeProcess, unit: readonly NodeProcess[], load: LoadSample): string | undefined {
    if (unit.length < 2 || root.place !== 'native') return undefined;
    const { effective } = this.capabilities.sets(root);
    if (!hasCapability(effective, 'DISTANT_FORK') || hasCapability(effective, 'SURVIVE')) return undefined;
    const running = unit.filter(
      (member) => (load.usage.get(member.hostPid)?.runnable ?? 0) >= BUSY_CPUS,
    ).length;
    return spreads(
      unit.map(({ stat }) => stat.comm),
      running,
    )
      ? 'what it starts finds places of its own (DISTANT_FORK)'
      : undefined;
  }

  // A sample waits for nobody: what is found counts from the next one on.
  private reason(root: NodeProcess, nowMs: number, index: () => DescriptorIndex): string | undefined {
    if (this.capabilities.isLocked(root)) return formatRefusal(lockReason(root.pid));
    const { startTicks } = root.stat;
    const last = this.reasons.get(root.hostPid);
    const known = last?.startTicks === startTicks ? last : undefined;
    const text = known === undefined ? NOT_LOOKED_AT : known.text;
    if (known !== undefined && known.untilMs > nowMs) return text;
    const keep = (found: string | undefined, untilMs: number, traffic = known?.traffic): void =>
      void this.reasons.set(root.hostPid, {
        startTicks,
        untilMs,
        text: found,
        ...(traffic === undefined ? {} : { traffic }),
      });
    keep(text, Infinity); // nobody looks twice
    this.unitInspector.glance(root, index()).then(
      ({ reason, socketBytes }) => {
        const traffic = { atMs: nowMs, bytes: socketBytes };
        const talks = root.place === 'native' ? whyTalks(known?.traffic, traffic) : undefined;
        const isLookedAt = talks !== NOT_LOOKED_AT;
        const text = (reason && formatRefusal(reason)) ?? talks ?? this.whyNoReturn(root);
        keep(text, nowMs + (isLookedAt ? REASON_KEPT_MS : SECOND_LOOK_MS), traffic);
      },
      () => keep('it could not be looked at', nowMs + REASON_KEPT_MS),
    );
    return text;
  }

  // It would leave, and no node but this one could be emptied of it.
  private whyNoReturn(root: NodeProcess): string | undefined {
    if (root.place !== 'native') return undefined;
    const writers = readPosixLocks();
    const keeps = this.agent.table.unitOf(root).some(({ hostPid }) => writers.get(hostPid) === true);
    return keeps ? 'it has a file locked, and could come home only when it has let go' : undefined;
  }

  private forgetEnded(present: ReadonlySet<number>): void {
    for (const hostPid of this.reasons.keys()) if (!present.has(hostPid)) this.reasons.delete(hostPid);
    for (const hostPid of this.inOut.keys()) if (!present.has(hostPid)) this.inOut.delete(hostPid);
  }
}

function whyTalks(last: Traffic | undefined, now: Traffic): string | undefined {
  if (last === undefined) return now.bytes > 0 ? NOT_LOOKED_AT : undefined;
  const rate = trafficRate(last, now);
  return talksTooMuch(rate)
    ? `what it sends and receives, which would go by way of its home, costs as much as ${rateText(rate)}`
    : undefined;
}
