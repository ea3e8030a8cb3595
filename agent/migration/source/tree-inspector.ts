// Describes the units of this node as the messages of a move do: whether and how they could move.
import {
  homeNode,
  ok,
  type FileIdentity__Output,
  type FileRange,
  type Result,
  type TreeDescription,
  type TreeRef__Output,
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
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import type { AutoMigrationPolicy } from '../trees/capability-store';
import type { AgentContext } from '../../context';
import { criuVersion, dumpUnavailableReason } from '../../platform/criu/criu';
import {
  compareFiles,
  identifyFiles,
  type FileComparison,
  type FileLookup,
} from '../preflight/file-identity';
import { transferableLockFilter, classifyPersistentLocks, canLeaveLocksAtHome } from './file-locks';
import type { FrozenTrees } from './frozen-trees';
import { processRelationsOf } from '../trees/process-relations';
import { enclosingGuestOf, isNestedRoot } from '../trees/nested-trees';
import { foreignSandboxOf, hasHomeFiles, namespaceReferenceOf, whyUnserved } from '../trees/tree-sandbox';
import type { CgroupLimits } from '../../platform/linux/cgroup-limits';
import { encodeCodeMappings, requiredCpuFeatures } from './required-cpu-features';
import { localCpuFeatures } from '../../platform/linux/cpu-features';
import type { NodeProcess } from '../../platform/linux/process-table';
import { clocksOf } from '../../platform/linux/proc/clocks';
import { isKrgrun, readStat, readStatus, readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import { isNonCanonical } from '../../platform/linux/terminal';
import { findDatabaseSharer, isSqliteShm, isLmdbLockFile } from '../preflight/databases';
import { DescriptorIndex } from '../preflight/descriptor-index';

import {
  gatherGuestFacts,
  gatherLocalFacts,
  type IgnoredLocks,
  type PreflightContext,
  type TreeFacts,
} from '../preflight/tree-facts';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'fileServers'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const GLOBAL_MUTEX_KEY = 0; // key of what is done for one at a time
const MAX_SOCKET_SCANS = 10; // at sockets: who opens and closes them all the time
const NOBODY_UID = 65_534; // whoever it was, it is not root

/** Where the unit is to go, as far as that is known: as Surroundings has it. */
type FactsOptions = Partial<
  Pick<PreflightContext, 'index' | 'ignoresLock' | 'isServed' | 'keepsNetwork' | 'isCheckpoint'>
>;

/** Why what somebody else has frozen stays. */
export function frozenExternallyMessage(pid: number, comm: string): Refusal {
  return cannotMigrate(pid, comm, refusal('cgroup-frozen', { pid }));
}

export class TreeInspector {
  private readonly scanMutex = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly postcopyClient: { problemOf(pid: number): string | undefined },
    private readonly autoMigration: Pick<AutoMigrationPolicy, 'mayMigrate'>,
  ) {}

  /** Whether and how the unit could move, from /proc alone; nothing is touched. */
  async describe(ref: TreeRef__Output): Promise<Result<TreeDescription>> {
    this.agent.table.refreshChanged();
    const root = this.agent.table.byPid(ref.pid);
    if (root === undefined)
      return refuse('process-not-on-node', { pid: ref.pid, node: this.agent.peers.self.name });
    const postcopyReason = this.whyPostcopyPending(root);
    if (postcopyReason !== undefined)
      return refused(
        cannotMigrate(ref.pid, root.stat.comm, refusal('post-copy-in-progress', { status: postcopyReason })),
      );
    const blockedReason = this.whyFrozenOrInJob(root);
    if (blockedReason !== undefined) return refused(blockedReason);
    let first = await this.facts(root);
    for (let scan = 1; scan < MAX_SOCKET_SCANS && first.reason?.code === 'unknown-socket'; scan++)
      first = await this.facts(root);
    const { facts, lock: lockObstacle } = await this.factsWithLocks(root, first);
    if (facts.reason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, facts.reason));
    const blocker = dumpUnavailableReason(this.agent.config.criu.command);
    if (blocker !== undefined)
      return refused(withContext(`${this.agent.peers.self.name} cannot dump ${ref.pid}`, blocker));
    try {
      const residentRanges = await this.residentFiles(facts);
      return ok({ ...(await this.description(ref, root, facts)), lockObstacle, residentRanges });
    } catch (error) {
      return { ok: false, error: failure(`${ref.pid} (${root.stat.comm}) cannot migrate`, error) };
    }
  }

  private whyFrozenOrInJob(root: NodeProcess): Refusal | undefined {
    const { pid, outerPid, kind, stat } = root;
    // It would go on elsewhere, and here nobody could become its deputy.
    if (kind === 'local' && !this.frozen.containsProcess(root) && this.agent.cgroups.isFrozen(outerPid))
      return frozenExternallyMessage(pid, stat.comm);
    const jobReason = this.whyInJob(root);
    return jobReason && cannotMigrate(pid, stat.comm, jobReason);
  }

  // Without it a move takes longer, no more.
  private residentFiles({ processes }: TreeFacts): Promise<FileRange[]> {
    const outerPids = processes.map(({ outerPid }) => outerPid);
    return this.agent.files.residentRanges(outerPids).catch(() => []);
  }

  /**
   * Why a unit cannot move, and what has gone over its connections, for who asks about many, or often: one look at a
   * time, whoever asks, and others have their turn before it. Moves do not wait for these.
   */
  quickCheck(root: NodeProcess, index: DescriptorIndex): Promise<Pick<TreeFacts, 'reason' | 'socketBytes'>> {
    return this.scanMutex.runExclusive(GLOBAL_MUTEX_KEY, async () => {
      await new Promise((resolve) => setImmediate(resolve));
      const ignoresLock = this.agent.fileServers.isWanted
        ? transferableLockFilter({ shared: [] })
        : undefined;
      const facts = await this.facts(root, { index, ignoresLock });
      const reason =
        facts.reason ??
        this.whyTiedToParent(root) ??
        (this.migratesAutomatically(root) ? await this.whyInteractive(facts) : undefined);
      return { reason, socketBytes: facts.socketBytes };
    });
  }

  // Who sits at it is not asked.
  private async whyInteractive({ processes, channels, hasWindow }: TreeFacts): Promise<Refusal | undefined> {
    if (hasWindow) return refusal('has-window');
    const terminal = channels.find(({ kind }) => kind === 'tty');
    const holder = processes.find(({ pid }) => pid === terminal?.pid);
    const isInForeground = processes.some(({ outerPid }) => {
      const { pgrp, tpgid } = readStat(outerPid) ?? {};
      return pgrp !== undefined && pgrp === tpgid;
    });
    if (terminal === undefined || holder === undefined || !isInForeground) return undefined;
    const settings = await this.agent.files.terminal(holder.outerPid, terminal.fd).catch(() => undefined);
    return settings !== undefined && isNonCanonical(settings) ? refusal('interactive-terminal') : undefined;
  }

  // A unit with locks on files will be frozen without its POSIX locks, if it has them for moments only. `lock`: why
  // it can nevertheless go only where its home serves its files.
  private async factsWithLocks(
    root: NodeProcess,
    first: TreeFacts,
  ): Promise<{ readonly facts: TreeFacts; readonly lock: string }> {
    if (first.isLocked !== true) return { facts: first, lock: '' };
    const persistentLocks = await classifyPersistentLocks(this.agent, root);
    const facts =
      persistentLocks === 'none'
        ? await this.facts(root, { ignoresLock: (kind) => kind === 'POSIX' })
        : first;
    if (facts.isLocked !== true || homeNode(root.pid) !== this.agent.peers.self.id)
      return { facts, lock: '' };
    const isTransferable = transferableLockFilter({ shared: [] });
    const sharer = findDatabaseSharer(first.processes, 0);
    const blocksMigration = (path: string): boolean =>
      isLmdbLockFile({ link: path })
        ? sharer !== undefined
        : persistentLocks === 'WRITE' && (!canLeaveLocksAtHome(this.agent, root) || isSqliteShm({ path }));
    const ignoresLock: IgnoredLocks = (kind, path) =>
      isTransferable(kind, path) && (kind !== 'POSIX' || !blocksMigration(path));
    const factsIgnoringLocks = await this.facts(root, { ignoresLock });
    const lmdbLock = factsIgnoringLocks.locked.find(({ fd }) => isLmdbLockFile(fd));
    const reason =
      lmdbLock === undefined
        ? factsIgnoringLocks.reason
        : refusal('shared-lmdb-database', { path: lmdbLock.fd.link, other: sharer ?? 0 });
    return { facts: { ...factsIgnoringLocks, reason }, lock: facts.reason?.message ?? '' };
  }

  /** What /proc says of the unit. Where it would go is said by `about`; else it may be anywhere. */
  async facts(root: NodeProcess, { index, ...options }: FactsOptions = {}): Promise<TreeFacts> {
    const nested = isNestedRoot(this.agent, root);
    const context: PreflightContext = {
      table: this.agent.table,
      index: index ?? new DescriptorIndex(this.agent),
      files: this.agent.files,
      reference: namespaceReferenceOf(this.agent, root),
      record: (process) => decodeSets(this.capabilityName(root.pid, process)),
      ...this.networkOptionsFor(root),
      ...options,
      nodeName: (pid) => this.agent.remoteTrees.nodeNameOf(pid),
    };
    const channels = this.agent.guests.get(root.pid)?.record.channels ?? [];
    const facts =
      root.kind === 'local' || nested
        ? await gatherLocalFacts(root, context)
        : await gatherGuestFacts(root, context, new Set(channels.map(({ key }) => key)));
    const blockingReason = facts.reason ?? this.incompleteMemory(root) ?? this.whyAtFileServerNode(root);
    if (blockingReason !== undefined) return { ...facts, reason: blockingReason };
    if (root.kind !== 'guest' || nested) return facts;
    return this.withKnownChannels(root.pid, facts);
  }

  // Whether there are nodes, for all that is known here, where the unit has its connections and ports; and whether it is
  // krg-netproxy that stands at their other ends.
  private networkOptionsFor(
    root: NodeProcess,
  ): Pick<PreflightContext, 'keepsNetwork' | 'isAtHome' | 'isInSandbox'> {
    const { guests, config, peers } = this.agent;
    const isAtHome = homeNode(root.pid) === peers.self.id;
    const guest = root.kind === 'guest' ? guests.get(root.pid)?.record : undefined;
    if (root.kind !== 'guest' || (isAtHome && guest !== undefined && guest.sandbox === undefined))
      return { keepsNetwork: config.sandbox.network, isAtHome, isInSandbox: false };
    const isInSandbox = guest?.sandbox?.hasNetwork === true;
    return { keepsNetwork: isInSandbox && guest.filesNode === undefined, isAtHome, isInSandbox };
  }

  // By what krgadm scheduler automatic says, and not because it was given CAN_MIGRATE.
  private migratesAutomatically(root: NodeProcess): boolean {
    const sets = effectiveSetsFor(this.capabilityName(root.pid, root), root.pid) ?? defaultSets();
    return !hasCapability(sets.effective, 'CAN_MIGRATE') && this.autoMigration.mayMigrate(root);
  }

  // A child that was born here could leave, and its parent not before it has ended.
  private whyTiedToParent(root: NodeProcess): Refusal | undefined {
    const enclosingGuest = isNestedRoot(this.agent, root)
      ? enclosingGuestOf(this.agent, root)?.record
      : undefined;
    return enclosingGuest === undefined ||
      enclosingGuest.generation < 0 ||
      foreignSandboxOf(this.agent, root) === null
      ? undefined
      : refusal('migrates-with-parent', { parent: enclosingGuest.pid, comm: enclosingGuest.comm });
  }

  // If this node died its job would be begun again with it, while it ran on elsewhere. A krgrun has not begun yet.
  private whyInJob(root: NodeProcess): Refusal | undefined {
    const enclosingGuest = isNestedRoot(this.agent, root)
      ? enclosingGuestOf(this.agent, root)?.record
      : undefined;
    const job =
      enclosingGuest === undefined || enclosingGuest.generation < 0
        ? undefined
        : this.agent.table.byPid(enclosingGuest.pid);
    if (job === undefined || isKrgrun(root.outerPid)) return undefined;
    const survives = (process: NodeProcess): boolean =>
      hasCapability(
        effectiveSetsFor(this.capabilityName(job.pid, process), process.pid)?.effective ?? 0,
        'SURVIVE',
      );
    // one that was born here is no job of its own
    return this.agent.table
      .treeOf(job)
      .some((process) => !isNestedRoot(this.agent, process) && survives(process))
      ? refusal('part-of-job', { root: job.pid, comm: job.stat.comm })
      : undefined;
  }

  // Its home cannot give along what it has open there.
  private whyAtFileServerNode(root: NodeProcess): Refusal | undefined {
    const { sandbox, filesNode: fileServerNode } = this.agent.guests.get(root.pid)?.record ?? {};
    return fileServerNode === undefined || sandbox !== undefined ? undefined : refusal('runs-at-file-server');
  }

  // A child that was born in a body shares what the body still misses: a dump of it would have holes.
  private whyPostcopyPending(root: NodeProcess): string | undefined {
    return root.kind === 'guest'
      ? this.postcopyClient.problemOf(enclosingGuestOf(this.agent, root)?.record.pid ?? root.pid)
      : undefined;
  }

  private incompleteMemory(root: NodeProcess): Refusal | undefined {
    const status = this.whyPostcopyPending(root);
    return status === undefined ? undefined : refusal('memory-incomplete', { status });
  }

  // A body's channels keep the ids they were given at home, and what was found out there; one that is not the
  // shim's leads to a program of this node.
  private withKnownChannels(pid: number, facts: TreeFacts): TreeFacts {
    const record = this.agent.guests.get(pid)?.record;
    if (record === undefined) return { ...facts, reason: refusal('not-tree-root', { pid }) };
    const channelsByKey = new Map(record.channels.map((channel) => [channel.key, channel]));
    const unknownChannel = facts.channels.find((channel) => !channelsByKey.has(channel.key));
    const nodeName = this.agent.peers.self.name;
    if (unknownChannel !== undefined)
      return {
        ...facts,
        reason: refusal('connected-to-local-process', {
          pid: unknownChannel.pid,
          fd: unknownChannel.fd,
          node: nodeName,
        }),
      };
    const channels = facts.channels.map((channel) => ({
      ...channel,
      id: channelsByKey.get(channel.key)?.id ?? channel.id,
      path: channelsByKey.get(channel.key)?.path ?? channel.path,
      shared: channelsByKey.get(channel.key)?.shared ?? false,
    }));
    return { ...facts, channels };
  }

  /** The unit as these facts show it. Rejects when a file system does not answer. */
  async description(ref: TreeRef__Output, root: NodeProcess, facts: TreeFacts): Promise<TreeDescription> {
    const { table } = this.agent;
    const guest = this.agent.guests.get(root.pid)?.record;
    const args = await this.agent.files.quota.arguments(facts.processes);
    const migratesAutomatically = this.migratesAutomatically(root);
    const capabilityNameOf = this.capabilityNamesFor(ref.pid, facts);
    const effectiveCapabilityName = (process: NodeProcess): string => {
      const name = capabilityNameOf(process);
      return migratesAutomatically ? withMigration(name, root.pid) : name; // other nodes go by the name alone
    };
    const processes = facts.processes.map((process, index) => ({
      pid: process.pid,
      ppid: table.byOuterPid(process.parentOuterPid)?.pid ?? 0,
      comm: process.stat.comm,
      args: args[index] ?? [],
      capabilities: effectiveCapabilityName(process),
      uid: readStatus(process.outerPid)?.uid ?? NOBODY_UID,
    }));
    return {
      tree: ref,
      processes,
      channels: await this.channelMessages(facts, guest?.channels ?? []),
      terminals: facts.terminals,
      highestDescriptor: facts.highestDescriptor,
      sockets: [...facts.sockets],
      ...(await this.targetRequirements(root, facts)),
      cpuMs: root.stat.cpuTicks * TICK_MS + (guest?.cpuMsBefore ?? 0),
      startTimeMs:
        guest?.startTimeMs ?? Math.round(Date.now() - readUptimeMs() + root.stat.startTicks * TICK_MS),
      ppid: guest?.ppid ?? table.byOuterPid(root.parentOuterPid)?.pid ?? 0,
      relations: processRelationsOf(this.agent, root),
      user: facts.user,
      homefsObstacle: whyUnserved(
        facts.processes.map(({ outerPid }) => outerPid),
        facts.user,
      ),
      clocks: clocksOf(root.outerPid),
      sandbox: foreignSandboxOf(this.agent, root),
      limits: this.limitsOf(ref.pid, root),
      shimPid: this.shimPidFor(root),
    };
  }

  /** How its user would find the unit's files here, were it to begin anew. Root finds them as they are. */
  async checkLocalFiles(root: NodeProcess, { files: wanted, user }: TreeFacts): Promise<FileComparison> {
    if (user === null) return { reason: undefined, rootOpened: [] };
    const { files } = this.agent;
    const reference = namespaceReferenceOf(this.agent, root);
    const lookup: FileLookup = (names, withHeader) => files.follow(names, withHeader);
    const identities = await identifyFiles(files, lookup, reference, wanted);
    return compareFiles(files, reference, user, identities as FileIdentity__Output[]);
  }

  // What a target must have.
  private async targetRequirements(
    root: NodeProcess,
    facts: TreeFacts,
  ): Promise<
    Pick<TreeDescription, 'files' | 'rssBytes' | 'hugePagesBytes' | 'cpuFeatures' | 'code' | 'criuVersion'>
  > {
    const { files } = this.agent;
    const lookup: FileLookup = (names, withHeader) => files.follow(names, withHeader);
    const code = encodeCodeMappings(facts.maps);
    const arrivalRecord = this.agent.guests.get(root.pid)?.record;
    const usesHomeFiles = hasHomeFiles(this.agent, root); // wherever it goes they are its home's
    return {
      files: usesHomeFiles
        ? []
        : await identifyFiles(files, lookup, namespaceReferenceOf(this.agent, root), facts.files),
      cpuFeatures: requiredCpuFeatures(
        { processes: facts.processes, code },
        arrivalRecord,
        localCpuFeatures(),
      ),
      code,
      criuVersion: criuVersion(this.agent.config.criu.command) ?? '',
      rssBytes: facts.processes.reduce((sum, process) => sum + process.stat.rssBytes, 0),
      hugePagesBytes: facts.processes.reduce(
        (sum, process) => sum + (readStatus(process.outerPid)?.hugePagesBytes ?? 0),
        0,
      ),
    };
  }

  /**
   * Name of its capability cgroup, empty if it has none. One that is frozen is in the freeze cgroup; what it
   * may do stands in the name of the one it came from.
   */
  capabilityName(rootPid: number, process: NodeProcess): string {
    return this.agent.cgroups.recordAt(this.cgroupOf(rootPid, process));
  }

  // Its parent's, and from then on that of its shims: a program that looks whose child it is must not find another.
  private shimPidFor({ pid, parentOuterPid }: NodeProcess): number {
    const isGuest = this.agent.guests.get(pid) !== undefined;
    const parentPid = this.agent.table.byOuterPid(parentOuterPid)?.pid;
    return (isGuest ? readStatus(parentOuterPid)?.nsPids.at(-1) : parentPid) ?? 0;
  }

  // Of its cgroups at home, wherever it has come to.
  private limitsOf(rootPid: number, root: NodeProcess): CgroupLimits | undefined {
    const { guests, cgroups } = this.agent;
    return guests.get(root.pid)?.record.limits ?? cgroups.limitsAt(this.cgroupOf(rootPid, root));
  }

  private cgroupOf(rootPid: number, { outerPid }: NodeProcess): string | undefined {
    return this.frozen.get(rootPid)?.record.origins[outerPid] ?? this.agent.cgroups.pathOf(outerPid);
  }

  /**
   * The same for each member of a unit as it will be: a user's CRIU can give krgrun's filter to all that it restores
   * or to none.
   */
  capabilityNamesFor(
    rootPid: number,
    { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
  ): (process: NodeProcess) => string {
    const effectiveCapabilityName = (process: NodeProcess): string => this.capabilityName(rootPid, process);
    const isFiltered =
      user !== null &&
      processes.some((process) => decodeSets(effectiveCapabilityName(process))?.filtered === true);
    return isFiltered
      ? (process) => withFilter(effectiveCapabilityName(process), rootPid)
      : effectiveCapabilityName;
  }

  // Channels the body has closed stay listed with descriptor -1: bytes of theirs may still be on their way
  // home.
  private async channelMessages(
    facts: TreeFacts,
    knownChannels: readonly { id: number; kind: string; direction: string; path: string; shared: boolean }[],
  ): Promise<TreeDescription['channels']> {
    const openChannels = await Promise.all(
      facts.channels.map(async (channel) => ({
        ...channel,
        key: channel.restoreKey,
        tty:
          channel.kind === 'tty'
            ? await this.agent.files.terminal(this.agent.table.byPid(channel.pid)?.outerPid ?? 0, channel.fd)
            : '',
      })),
    );
    const closedChannels = knownChannels.filter(
      (channel) => !openChannels.some((other) => other.id === channel.id),
    );
    return [
      ...openChannels,
      ...closedChannels.map((channel) => ({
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
