// Describes the units of this node as the messages of a move do: whether and how they could move.
import {
  homeNode,
  ok,
  type FileIdentity__Output,
  type FileRange,
  type Result,
  type UnitDescription,
  type UnitRef__Output,
} from '../../../proto';
import { defaultSets, hasCapability } from '../../../proto/capabilities';
import { decodeSets, effectiveSetsFor, withFilter, withMigration } from '../../../proto/capability-cgroup';
import {
  cannotMigrate,
  failure,
  refusal,
  refuse,
  refused,
  withContext,
  type Refusal,
} from '../../../proto/errors';
import { KeyedMutex } from '../../daemon/keyed-mutex';
import type { UnaskedMoves } from '../../units/capability-store';
import type { Machine } from '../../units/machine';
import type { PostcopyClient } from '../../units/postcopy-client';
import { criuVersion, dumpObstacle } from '../../criu/criu';
import { compareFiles, identify, type Comparison, type Look } from '../../preflight/file-identity';
import { goingLocks, lastingLocks, leavesLocks } from './file-locks';
import type { FrozenUnits } from './frozen-units';
import { kinshipOf } from '../../units/process-relations';
import { bodyOf, isNested } from '../../units/nested-units';
import { foreignRoom, hasHomeFiles, neighbourOf, whyUnserved } from '../../units/unit-room';
import type { CgroupLimits } from '../../linux/cgroup-limits';
import { codeOf, reliedFeatures } from './relied-features';
import { ownFeatures } from '../../linux/cpu-features';
import type { NodeProcess } from '../../linux/process-table';
import { clocksOf } from '../../linux/proc/clocks';
import { isKrgrun, readStat, readStatus, readUptimeMs, TICK_MS } from '../../linux/proc/proc';
import { isReadByKeys } from '../../linux/terminal';
import { findSharer, isDatabaseMemory, isEnvironment } from '../../preflight/databases';
import { DescriptorIndex } from '../../preflight/descriptor-index';

import {
  gatherBody,
  gatherNative,
  type IgnoredLocks,
  type Surroundings,
  type UnitFacts,
} from '../../preflight/unit-facts';

const ALL = 0; // key of what is done for one at a time
const LOOKS = 10; // at sockets: who opens and closes them all the time
const NOBODY = 65_534; // whoever it was, it is not root

/** Where the unit is to go, as far as that is known: as Surroundings has it. */
type AskedFacts = Partial<
  Pick<Surroundings, 'index' | 'ignoresLock' | 'isServed' | 'keepsNetwork' | 'staysHere'>
>;

/** Why what somebody else has frozen stays. */
export function heldSentence(pid: number, comm: string): Refusal {
  return cannotMigrate(pid, comm, refusal('cgroup-frozen', { pid }));
}

export class UnitInspector {
  private readonly looks = new KeyedMutex();

  constructor(
    private readonly agent: Machine,
    private readonly frozen: FrozenUnits,
    private readonly postcopyClient: PostcopyClient,
    private readonly unaskedMoves: Pick<UnaskedMoves, 'mayMove'>,
  ) {}

  /** Whether and how the unit could move, from /proc alone; nothing is touched. */
  async describe(ref: UnitRef__Output): Promise<Result<UnitDescription>> {
    this.agent.table.refreshRan();
    const root = this.agent.table.byPid(ref.pid);
    if (root === undefined)
      return refuse('process-not-on-node', { pid: ref.pid, node: this.agent.peers.self.name });
    const follows = this.follows(root);
    if (follows !== undefined)
      return refused(
        cannotMigrate(ref.pid, root.stat.comm, refusal('post-copy-in-progress', { status: follows })),
      );
    const held = this.whyHeld(root);
    if (held !== undefined) return refused(held);
    let first = await this.facts(root);
    for (let look = 1; look < LOOKS && first.reason?.code === 'unknown-socket'; look++)
      first = await this.facts(root);
    const { facts, lock } = await this.lockedFacts(root, first);
    if (facts.reason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, facts.reason));
    const obstacle = dumpObstacle(this.agent.config.criu.command);
    if (obstacle !== undefined)
      return refused(withContext(`${this.agent.peers.self.name} cannot dump ${ref.pid}`, obstacle));
    try {
      const resident = await this.residentFiles(facts);
      return ok({ ...(await this.description(ref, root, facts)), lock, resident });
    } catch (error) {
      return { ok: false, error: failure(`${ref.pid} (${root.stat.comm}) cannot migrate`, error) };
    }
  }

  private whyHeld(root: NodeProcess): Refusal | undefined {
    const { pid, hostPid, place, stat } = root;
    // It would go on elsewhere, and here nobody could become its deputy.
    if (place === 'native' && !this.frozen.holds(root) && this.agent.cgroups.isFrozen(hostPid))
      return heldSentence(pid, stat.comm);
    const inJob = this.whyInJob(root);
    return inJob && cannotMigrate(pid, stat.comm, inJob);
  }

  // Without it a move takes longer, no more.
  private residentFiles({ members }: UnitFacts): Promise<FileRange[]> {
    const hostPids = members.map(({ hostPid }) => hostPid);
    return this.agent.files.resident(hostPids).catch(() => []);
  }

  /**
   * Why a unit cannot move, and what has gone over its connections, for who asks about many, or often: one look at a
   * time, whoever asks, and others have their turn before it. Moves do not wait for these.
   */
  glance(root: NodeProcess, index: DescriptorIndex): Promise<Pick<UnitFacts, 'reason' | 'socketBytes'>> {
    return this.looks.runExclusive(ALL, async () => {
      await new Promise((resolve) => setImmediate(resolve));
      const ignoresLock = this.agent.fileServers.isWanted ? goingLocks({ shared: [] }) : undefined;
      const facts = await this.facts(root, { index, ignoresLock });
      const reason =
        facts.reason ??
        this.whyWithParent(root) ??
        (this.movesUnasked(root) ? await this.whyAtScreen(facts) : undefined);
      return { reason, socketBytes: facts.socketBytes };
    });
  }

  // Who sits at it is not asked.
  private async whyAtScreen({ members, channels, hasWindow }: UnitFacts): Promise<Refusal | undefined> {
    if (hasWindow) return refusal('has-window');
    const terminal = channels.find(({ kind }) => kind === 'tty');
    const holder = members.find(({ pid }) => pid === terminal?.pid);
    const isInForeground = members.some(({ hostPid }) => {
      const { pgrp, tpgid } = readStat(hostPid) ?? {};
      return pgrp !== undefined && pgrp === tpgid;
    });
    if (terminal === undefined || holder === undefined || !isInForeground) return undefined;
    const settings = await this.agent.files.terminal(holder.hostPid, terminal.fd).catch(() => undefined);
    return settings !== undefined && isReadByKeys(settings) ? refusal('interactive-terminal') : undefined;
  }

  // A unit with locks on files will be frozen without its POSIX locks, if it has them for moments only. `lock`: why
  // it can nevertheless go only where its home serves its files.
  private async lockedFacts(
    root: NodeProcess,
    first: UnitFacts,
  ): Promise<{ readonly facts: UnitFacts; readonly lock: string }> {
    if (first.isLocked !== true) return { facts: first, lock: '' };
    const lasting = await lastingLocks(this.agent, root);
    const facts =
      lasting === 'none' ? await this.facts(root, { ignoresLock: (kind) => kind === 'POSIX' }) : first;
    if (facts.isLocked !== true || homeNode(root.pid) !== this.agent.peers.self.id)
      return { facts, lock: '' };
    const isGoing = goingLocks({ shared: [] });
    const sharer = findSharer(first.members, 0);
    const stays = (path: string): boolean =>
      isEnvironment({ link: path })
        ? sharer !== undefined
        : lasting === 'WRITE' && (!leavesLocks(this.agent, root) || isDatabaseMemory({ path }));
    const ignoresLock: IgnoredLocks = (kind, path) =>
      isGoing(kind, path) && (kind !== 'POSIX' || !stays(path));
    const going = await this.facts(root, { ignoresLock });
    const environment = going.locked.find(({ fd }) => isEnvironment(fd));
    const reason =
      environment === undefined
        ? going.reason
        : refusal('shared-lmdb-database', { path: environment.fd.link, other: sharer ?? 0 });
    return { facts: { ...going, reason }, lock: facts.reason?.sentence ?? '' };
  }

  /** What /proc says of the unit. Where it would go is said by `about`; else it may be anywhere. */
  async facts(root: NodeProcess, { index, ...about }: AskedFacts = {}): Promise<UnitFacts> {
    const nested = isNested(this.agent, root);
    const around: Surroundings = {
      table: this.agent.table,
      index: index ?? new DescriptorIndex(this.agent),
      files: this.agent.files,
      reference: neighbourOf(this.agent, root),
      record: (member) => decodeSets(this.capabilityName(root.pid, member)),
      ...this.networkOf(root),
      ...about,
      nodeName: (pid) => this.agent.awayUnits.nodeNameOf(pid),
    };
    const channels = this.agent.bodies.get(root.pid)?.record.channels ?? [];
    const facts =
      root.place === 'native' || nested
        ? await gatherNative(root, around)
        : await gatherBody(root, around, new Set(channels.map(({ key }) => key)));
    const follows = facts.reason ?? this.incompleteMemory(root) ?? this.whyAtFiles(root);
    if (follows !== undefined) return { ...facts, reason: follows };
    if (root.place !== 'guest' || nested) return facts;
    return this.withKnownChannels(root.pid, facts);
  }

  // Whether there are nodes, for all that is known here, where the unit has its connections and ports; and whether it is
  // krg-network that stands at their other ends.
  private networkOf(root: NodeProcess): Pick<Surroundings, 'keepsNetwork' | 'isAtHome' | 'isInRoom'> {
    const { bodies, config, peers } = this.agent;
    const isAtHome = homeNode(root.pid) === peers.self.id;
    const body = root.place === 'guest' ? bodies.get(root.pid)?.record : undefined;
    if (root.place !== 'guest' || (isAtHome && body !== undefined && body.room === undefined))
      return { keepsNetwork: config.rooms.network, isAtHome, isInRoom: false };
    const isInRoom = body?.room?.hasNetwork === true;
    return { keepsNetwork: isInRoom && body.filesOf === undefined, isAtHome, isInRoom };
  }

  // By what krgadm scheduler automatic says, and not because it was given CAN_MIGRATE.
  private movesUnasked(root: NodeProcess): boolean {
    const sets = effectiveSetsFor(this.capabilityName(root.pid, root), root.pid) ?? defaultSets();
    return !hasCapability(sets.effective, 'CAN_MIGRATE') && this.unaskedMoves.mayMove(root);
  }

  // A child that was born here could leave, and its parent not before it has ended.
  private whyWithParent(root: NodeProcess): Refusal | undefined {
    const around = isNested(this.agent, root) ? bodyOf(this.agent, root)?.record : undefined;
    return around === undefined || around.incarnation < 0 || foreignRoom(this.agent, root) === null
      ? undefined
      : refusal('migrates-with-parent', { parent: around.pid, comm: around.comm });
  }

  // If this node died its job would be begun again with it, while it ran on elsewhere. A krgrun has not begun yet.
  private whyInJob(root: NodeProcess): Refusal | undefined {
    const around = isNested(this.agent, root) ? bodyOf(this.agent, root)?.record : undefined;
    const job =
      around === undefined || around.incarnation < 0 ? undefined : this.agent.table.byPid(around.pid);
    if (job === undefined || isKrgrun(root.hostPid)) return undefined;
    const survives = (member: NodeProcess): boolean =>
      hasCapability(
        effectiveSetsFor(this.capabilityName(job.pid, member), member.pid)?.effective ?? 0,
        'SURVIVE',
      );
    // one that was born here is no job of its own
    return this.agent.table.unitOf(job).some((member) => !isNested(this.agent, member) && survives(member))
      ? refusal('part-of-job', { root: job.pid, comm: job.stat.comm })
      : undefined;
  }

  // Its home cannot give along what it has open there.
  private whyAtFiles(root: NodeProcess): Refusal | undefined {
    const { room, filesOf } = this.agent.bodies.get(root.pid)?.record ?? {};
    return filesOf === undefined || room !== undefined ? undefined : refusal('runs-at-file-server');
  }

  // A child that was born in a body shares what the body still misses: a dump of it would have holes.
  private follows(root: NodeProcess): string | undefined {
    return root.place === 'guest'
      ? this.postcopyClient.troubleOf(bodyOf(this.agent, root)?.record.pid ?? root.pid)
      : undefined;
  }

  private incompleteMemory(root: NodeProcess): Refusal | undefined {
    const status = this.follows(root);
    return status === undefined ? undefined : refusal('memory-incomplete', { status });
  }

  // A body's channels keep the ids they were given at home, and what was found out there; one that is not the
  // shim's leads to a program of this node.
  private withKnownChannels(pid: number, facts: UnitFacts): UnitFacts {
    const record = this.agent.bodies.get(pid)?.record;
    if (record === undefined) return { ...facts, reason: refusal('not-tree-root', { pid }) };
    const ids = new Map(record.channels.map((channel) => [channel.key, channel]));
    const stranger = facts.channels.find((channel) => !ids.has(channel.key));
    const here = this.agent.peers.self.name;
    if (stranger !== undefined)
      return {
        ...facts,
        reason: refusal('connected-to-local-process', { pid: stranger.pid, fd: stranger.fd, node: here }),
      };
    const channels = facts.channels.map((channel) => ({
      ...channel,
      id: ids.get(channel.key)?.id ?? channel.id,
      path: ids.get(channel.key)?.path ?? channel.path,
      shared: ids.get(channel.key)?.shared ?? false,
    }));
    return { ...facts, channels };
  }

  /** The unit as these facts show it. Rejects when a file system does not answer. */
  async description(ref: UnitRef__Output, root: NodeProcess, facts: UnitFacts): Promise<UnitDescription> {
    const { table } = this.agent;
    const body = this.agent.bodies.get(root.pid)?.record;
    const args = await this.agent.files.memory.arguments(facts.members);
    const movesUnasked = this.movesUnasked(root);
    const recordOf = this.recordsOf(ref.pid, facts);
    const nameOf = (member: NodeProcess): string => {
      const name = recordOf(member);
      return movesUnasked ? withMigration(name, root.pid) : name; // other nodes go by the name alone
    };
    const members = facts.members.map((member, at) => ({
      pid: member.pid,
      ppid: table.byHostPid(member.parentHostPid)?.pid ?? 0,
      comm: member.stat.comm,
      args: args[at] ?? [],
      capabilities: nameOf(member),
      uid: readStatus(member.hostPid)?.uid ?? NOBODY,
    }));
    return {
      unit: ref,
      members,
      channels: await this.channelMessages(facts, body?.channels ?? []),
      terminals: facts.terminals,
      highestDescriptor: facts.highestDescriptor,
      sockets: [...facts.sockets],
      ...(await this.needs(root, facts)),
      cpuMs: root.stat.cpuTicks * TICK_MS + (body?.cpuMsBefore ?? 0),
      bornMs: body?.bornMs ?? Math.round(Date.now() - readUptimeMs() + root.stat.startTicks * TICK_MS),
      ppid: body?.ppid ?? table.byHostPid(root.parentHostPid)?.pid ?? 0,
      kinship: kinshipOf(this.agent, root),
      user: facts.user,
      unserved: whyUnserved(
        facts.members.map(({ hostPid }) => hostPid),
        facts.user,
      ),
      clocks: clocksOf(root.hostPid),
      room: foreignRoom(this.agent, root),
      limits: this.limitsOf(ref.pid, root),
      shim: this.shimOf(root),
    };
  }

  /** How its user would find the unit's files here, were it to begin anew. Root finds them as they are. */
  async ownFiles(root: NodeProcess, { files: wanted, user }: UnitFacts): Promise<Comparison> {
    if (user === null) return { reason: undefined, entrusted: [] };
    const { files } = this.agent;
    const reference = neighbourOf(this.agent, root);
    const look: Look = (names, withBeginning) => files.follow(names, withBeginning);
    const known = await identify(files, look, reference, wanted);
    return compareFiles(files, reference, user, known as FileIdentity__Output[]);
  }

  // What a target must have.
  private async needs(
    root: NodeProcess,
    facts: UnitFacts,
  ): Promise<
    Pick<UnitDescription, 'files' | 'rssBytes' | 'hugePagesBytes' | 'cpuFeatures' | 'code' | 'criuVersion'>
  > {
    const { files } = this.agent;
    const look: Look = (names, withBeginning) => files.follow(names, withBeginning);
    const code = codeOf(facts.maps);
    const arrived = this.agent.bodies.get(root.pid)?.record;
    const isAtHome = hasHomeFiles(this.agent, root); // wherever it goes they are its home's
    return {
      files: isAtHome ? [] : await identify(files, look, neighbourOf(this.agent, root), facts.files),
      cpuFeatures: reliedFeatures({ members: facts.members, code }, arrived, ownFeatures()),
      code,
      criuVersion: criuVersion(this.agent.config.criu.command) ?? '',
      rssBytes: facts.members.reduce((sum, member) => sum + member.stat.rssBytes, 0),
      hugePagesBytes: facts.members.reduce(
        (sum, member) => sum + (readStatus(member.hostPid)?.hugePagesBytes ?? 0),
        0,
      ),
    };
  }

  /**
   * Name of its capability cgroup, empty if it has none. One that is frozen is in the freeze cgroup; what it
   * may do stands in the name of the one it came from.
   */
  capabilityName(unit: number, member: NodeProcess): string {
    return this.agent.cgroups.recordAt(this.cgroupOf(unit, member));
  }

  // Its parent's, and from then on that of its shims: a program that looks whose child it is must not find another.
  private shimOf({ pid, parentHostPid }: NodeProcess): number {
    const isBody = this.agent.bodies.get(pid) !== undefined;
    const own = this.agent.table.byHostPid(parentHostPid)?.pid;
    return (isBody ? readStatus(parentHostPid)?.nsPids.at(-1) : own) ?? 0;
  }

  // Of its cgroups at home, wherever it has come to.
  private limitsOf(unit: number, root: NodeProcess): CgroupLimits | undefined {
    const { bodies, cgroups } = this.agent;
    return bodies.get(root.pid)?.record.limits ?? cgroups.limitsAt(this.cgroupOf(unit, root));
  }

  private cgroupOf(unit: number, { hostPid }: NodeProcess): string | undefined {
    return this.frozen.get(unit)?.record.origins[hostPid] ?? this.agent.cgroups.pathOf(hostPid);
  }

  /**
   * The same for each member of a unit as it will be: a user's CRIU can give krgrun's filter to all that it restores
   * or to none.
   */
  recordsOf(
    unit: number,
    { members, user }: Pick<UnitFacts, 'members' | 'user'>,
  ): (member: NodeProcess) => string {
    const nameOf = (member: NodeProcess): string => this.capabilityName(unit, member);
    const isFiltered =
      user !== null && members.some((member) => decodeSets(nameOf(member))?.filtered === true);
    return isFiltered ? (member) => withFilter(nameOf(member), unit) : nameOf;
  }

  // Channels the body has closed stay listed with descriptor -1: bytes of theirs may still be on their way
  // home.
  private async channelMessages(
    facts: UnitFacts,
    known: readonly { id: number; kind: string; direction: string; path: string; shared: boolean }[],
  ): Promise<UnitDescription['channels']> {
    const open = await Promise.all(
      facts.channels.map(async (channel) => ({
        ...channel,
        key: channel.restoreKey,
        tty:
          channel.kind === 'tty'
            ? await this.agent.files.terminal(this.agent.table.byPid(channel.pid)?.hostPid ?? 0, channel.fd)
            : '',
      })),
    );
    const closed = known.filter((channel) => !open.some((other) => other.id === channel.id));
    return [
      ...open,
      ...closed.map((channel) => ({
        id: channel.id,
        kind: channel.kind,
        direction: channel.direction,
        path: channel.path,
        shared: channel.shared,
        fd: -1,
        pid: 0,
        key: '',
        tty: '',
      })),
    ];
  }
}
