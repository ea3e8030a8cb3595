// Inspects the process trees on this node for migration. Runs the preflight checks that decide whether a tree
// can migrate, and builds the `TreeDescription` that the source node sends to the home node and the target.
import {
  toOwnerFields,
  homeNode,
  ok,
  type FileIdentity__Output,
  type FileRange,
  type Result,
  type TreeDescription,
  type TreeRef__Output,
} from '../../../proto';
import { hasCapability } from '../../../proto/capabilities';
import {
  decodeSets,
  effectiveSetsFor,
  setsOfUser,
  withFilter,
  withMigration,
} from '../../../proto/capability-cgroup';
import {
  cannotMigrate,
  catchRefusal,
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
import { sharedFilesOf } from '../trees/shared-files';
import { findGuestSharedFiles } from './guest-shared-files';
import { ptraceRefusalReason } from '../../platform/criu/kernel-settings';
import { compareFiles, identifyFiles, type FileComparison } from '../preflight/file-identity';
import { FOREIGN_PEER } from '../preflight/plan-descriptors';
import { repeatRacedScan } from '../preflight/scan-races';
import { brokenConnectionReason } from '../preflight/socket-queues';
import { describeParent } from '../common/describe-parent';
import {
  transferableLockFilter,
  classifyPersistentLocks,
  canLeaveLocksAtHome,
  pendingClaimReason,
} from './file-locks';
import { mappingLockReason } from './mapping-locks';
import type { FrozenTrees } from './frozen-trees';
import { processRelationsOf } from '../trees/process-relations';
import {
  notifyFiltersOf,
  enclosingGuestOf,
  hasForeignPid,
  isNestedRoot,
  guestRootedAt,
} from '../trees/nested-trees';
import {
  foreignSandboxOf,
  hasHomeFiles,
  namespaceReferenceOf,
  whyRootCannotUseHomefs,
} from '../trees/tree-sandbox';
import type { CgroupLimits } from '../../platform/linux/cgroup-limits';
import { encodeCodeMappings, requiredCpuFeatures } from './required-cpu-features';
import { localCpuFeatures } from '../../platform/linux/cpu-features';
import { PAUSED_LAUNCH_COMM, type NodeProcess } from '../../platform/linux/process-table';
import { whyNotListed } from '../../platform/linux/account-names';
import { readHardLimits } from '../../platform/linux/proc/hard-limits';
import { clocksOf } from '../../platform/linux/proc/clocks';
import {
  isKrgrun,
  readStat,
  readStatus,
  readUptimeMs,
  rootOf,
  TICK_MS,
} from '../../platform/linux/proc/proc';
import { isNonCanonical } from '../../platform/linux/terminal';
import { mappedFileLockerReason, sharedWritableMaps } from '../preflight/shared-resources';
import { namelessMappingReason } from '../preflight/confinement';
import { DescriptorIndex } from '../preflight/descriptor-index';
import { pathsBeingLocked } from '../preflight/blocked-calls';
import { gatherTreeFacts } from '../preflight/large-trees';
import { memoryPolicyReason } from '../preflight/memory-policies';
import { revokedAccessReason } from '../preflight/revoked-access';
import { tracedThreadReason } from '../preflight/traced-threads';
import { watchedFileReason } from '../preflight/watched-files';
import { directoryFingerprints, unsafePointReason, unsafePointWhileLocking } from '../preflight/safe-points';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';

import {
  verifiedLookup,
  type IgnoredLocks,
  type PreflightContext,
  type TreeFacts,
} from '../preflight/tree-facts';
import { toOwner } from '../../platform/linux/proc/credentials';
import { NO_PROCESS, processRef, processRefs } from '../../platform/linux/proc/process-ref';
import { homeUidOf, isMappedId, withHomeIds } from '../../platform/linux/mapped-users';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'criuHealth'
  | 'fileServers'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const GLOBAL_MUTEX_KEY = 0; // the only key, so that calls of `quickCheck` run one at a time
const NOBODY_UID = 65_534; // Fallback for a process whose UID cannot be read. Must not be root.

/** What is known about the tree's destination. See `PreflightContext` for the fields. */
type FactsOptions = Partial<
  Pick<PreflightContext, 'index' | 'ignoresLock' | 'isServed' | 'keepsNetwork' | 'isCheckpoint'>
>;

interface QuickCheckResult extends Pick<TreeFacts, 'reason' | 'socketBytes'> {
  /** Why the tree is not at a safe point. */
  readonly unsafePoint: Refusal | undefined;
}

/** Returns the refusal for a tree whose cgroup another program has frozen. */
export function frozenExternallyRefusal(pid: number, comm: string): Refusal {
  return cannotMigrate(pid, comm, refusal('cgroup-frozen', { pid }));
}

// A process may have exited since the scan. The target permanently binds the tree's UID to the first process's
// user name (visiting-users.ts), so that process must not appear as another user's.
function readUid({ outerPid }: NodeProcess, { user }: TreeFacts): number {
  return readStatus(outerPid)?.uid ?? (user === 'root' ? NOBODY_UID : user.uid);
}

/** Runs the preflight checks and describes process trees. */
export class TreeInspector {
  private readonly scanMutex = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly postcopyClient: { problemOf(pid: number): string | undefined },
    private readonly autoMigration: Pick<AutoMigrationPolicy, 'mayMigrate' | 'whyExcluded'>,
  ) {}

  private whyStillArriving(root: NodeProcess): Refusal | undefined {
    // Until a launched program has been executed, its process holds the shim's descriptors.
    if (root.kind === 'guest' && root.stat.comm === PAUSED_LAUNCH_COMM) return refusal('restore-in-progress');
    const status = this.whyPostcopyPending(root);
    return status === undefined ? undefined : refusal('post-copy-in-progress', { status });
  }

  /**
   * Serves the Describe RPC: returns the tree's description, or the reason why the tree cannot migrate. Does
   * not freeze the tree.
   */
  describe(ref: TreeRef__Output): Promise<Result<TreeDescription>> {
    return repeatRacedScan(
      () => this.scanAndDescribe(ref).catch(catchRefusal),
      (result) => (result.ok ? undefined : result.error),
    );
  }

  private async scanAndDescribe(ref: TreeRef__Output): Promise<Result<TreeDescription>> {
    // First, because a pending self-test takes long enough for the facts about the tree to become stale.
    const { obstacle: criuObstacle } = await this.agent.criuHealth.check();
    this.agent.table.refreshChanged();
    const root = this.agent.table.byPid(ref.pid);
    if (root === undefined)
      return refuse('process-not-on-node', { pid: ref.pid, node: this.agent.peers.self.name });
    const arrivalReason = this.whyStillArriving(root);
    if (arrivalReason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, arrivalReason));
    const blockedReason = this.whyFrozenOrInJob(root);
    if (blockedReason !== undefined) return refused(blockedReason);
    const { facts, lock: lockObstacle } = await this.factsWithLocks(root, await this.facts(root));
    await this.agent.failpoints.trigger('source-scanned');
    const reason = await this.whyRefusedBeforeFreeze(root, facts);
    if (reason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, reason));
    const blocker = ptraceRefusalReason(facts.user !== 'root') ?? criuObstacle;
    if (blocker !== undefined)
      return refused(withContext(`${this.agent.peers.self.name} cannot dump ${ref.pid}`, blocker));
    try {
      const residentRanges = await this.residentFiles(facts);
      const unsafePoint = toRefusalMessage(
        this.whyUnsafe(root, facts) ?? (await memoryPolicyReason(this.agent.files, facts.processes)),
      );
      const description = await this.description(ref, root, facts);
      return ok({ ...description, lockObstacle, residentRanges, unsafePoint });
    } catch (error) {
      return { ok: false, error: failure(`${ref.pid} (${root.stat.comm}) cannot migrate`, error) };
    }
  }

  private async whyRefusedBeforeFreeze(root: NodeProcess, facts: TreeFacts): Promise<Refusal | undefined> {
    return (
      facts.reason ??
      this.whyPidForeign(facts) ??
      (await this.whyAccessRevoked(root, facts)) ??
      (await this.whyWatchLost(root, facts)) ??
      (await tracedThreadReason(facts, this.agent.table)) ??
      (await mappingLockReason(this.agent, root, facts)) ??
      (await pendingClaimReason(this.agent, root, facts))
    );
  }

  /** Refuses a tree with a foreign PID, which the next node would take for a PID that has migrated. */
  whyPidForeign({ processes }: TreeFacts): Refusal | undefined {
    const process = processes.find((member) => hasForeignPid(this.agent, member));
    return process && refusal('started-before-krg', { pid: process.pid });
  }

  /**
   * Returns why the tree migrates only with `--force`: the tree is not at a safe point (preflight/safe-points.ts),
   * or could not return.
   */
  whyUnsafe(root: NodeProcess, facts: TreeFacts): Refusal | undefined {
    const reason = brokenConnectionReason(facts.brokenConnections);
    if (reason !== undefined) return reason;
    // A program may keep such a file forever, which must not keep the program on a remote node.
    if (
      facts.pendingLink !== undefined &&
      (root.kind === 'local' || this.returnedStartTimeMs(root) !== undefined)
    )
      return facts.pendingLink;
    const carried = guestRootedAt(this.agent, root)?.record.openDirectories;
    if (facts.directories.length === 0) return unsafePointReason(facts, carried);
    const isServed = hasHomeFiles(this.agent, root);
    return unsafePointWhileLocking(facts, carried, pathsBeingLocked(facts.processes), isServed);
  }

  /**
   * Returns a refusal unless CAN_MIGRATE or the policy of `krgadm scheduler automatic` covers a frozen tree.
   * The scheduler chooses from cached UIDs and verdicts, so only this check is binding.
   */
  whyNotAutomatic(root: NodeProcess, { processes, user }: TreeFacts): Refusal | undefined {
    const { pid } = root;
    const uid = user === 'root' ? 0 : user.uid;
    const sets = setsOfUser(this.capabilityName(pid, root), pid, homeUidOf(this.agent.config, uid));
    if (hasCapability(sets.effective, 'CAN_MIGRATE')) return undefined;
    const descendants = processes.filter((process) => process.pid !== pid);
    const reason = hasCapability(sets.permitted, 'CAN_MIGRATE')
      ? this.autoMigration.whyExcluded(
          { ...root, uid },
          descendants.map((process) => ({ ...process, uid })),
          this.cgroupOf(pid, root) ?? '',
        )
      : 'it has dropped CAN_MIGRATE';
    return reason === undefined ? undefined : refusal('no-longer-automatic', { pid, reason });
  }

  // Errors are ignored: a lookup in a sandbox can wait for a call that homefs holds until this migration's freeze.
  // CRIU does not open the files of channels.
  private async whyAccessRevoked(
    root: NodeProcess,
    { user, files, channels }: TreeFacts,
  ): Promise<Refusal | undefined> {
    if (user === 'root' || !hasHomeFiles(this.agent, root)) return undefined;
    const reopened = files.filter((file) => !channels.some(({ path }) => path === file.path));
    const sandboxRoot = rootOf(namespaceReferenceOf(this.agent, root));
    return revokedAccessReason(this.agent.files, user, sandboxRoot, reopened).catch(() => undefined);
  }

  // Errors are ignored, for the same reason as in `whyAccessRevoked`.
  private whyWatchLost(root: NodeProcess, facts: TreeFacts): Promise<Refusal | undefined> {
    const reference = namespaceReferenceOf(this.agent, root);
    return watchedFileReason(this.agent.files, facts, reference, hasHomeFiles(this.agent, root)).catch(
      () => undefined,
    );
  }

  private whyFrozenOrInJob(root: NodeProcess): Refusal | undefined {
    const { pid, outerPid, kind, stat } = root;
    // A tree that another program has frozen would start running on the target, and its deputies (the relays
    // that replace the original processes) could not start here.
    if (kind === 'local' && !this.frozen.containsProcess(root) && this.agent.cgroups.isFrozen(outerPid))
      return frozenExternallyRefusal(pid, stat.comm);
    const jobReason = this.whyInJob(root);
    return jobReason && cannotMigrate(pid, stat.comm, jobReason);
  }

  // Lists the resident ranges of mapped files, for the target to prefetch. Errors are ignored, because a
  // missing list only slows the migration down.
  private residentFiles({ processes, user }: TreeFacts): Promise<FileRange[]> {
    const refs = processes.map((process) => processRef(process, toOwner(user)));
    return this.agent.files.residentRanges(refs).catch(() => []);
  }

  /**
   * Returns why a tree cannot migrate, if there is a reason, and the traffic on the tree's sockets. Meant for
   * callers that check many trees or check often, such as the scheduler. These checks run one at a time
   * across all callers, and yield to the event loop first. Real migrations do not wait in this queue, and a
   * large tree leaves the queue when it moves to its user's worker.
   */
  quickCheck(root: NodeProcess, index: DescriptorIndex): Promise<QuickCheckResult> {
    return this.scanMutex.runReleasable(GLOBAL_MUTEX_KEY, async (release) => {
      await new Promise((resolve) => setImmediate(resolve));
      const ignoresLock = this.agent.fileServers.hasServedFiles
        ? transferableLockFilter({ shared: [] })
        : undefined;
      const facts = await this.facts(root, { index, ignoresLock }, release);
      const reason =
        facts.reason ??
        this.whyTiedToParent(root) ??
        (this.migratesAutomatically(root) ? await this.whyInteractive(facts) : undefined);
      const unsafePoint = this.whyUnsafe(root, facts);
      return { reason, unsafePoint, socketBytes: facts.socketBytes };
    });
  }

  // Returns a refusal if the tree is interactive: the tree has a window, or runs in the foreground of a
  // terminal in non-canonical mode. An automatic migration would affect the user without asking.
  private async whyInteractive({
    processes,
    channels,
    hasWindow,
    user,
  }: TreeFacts): Promise<Refusal | undefined> {
    if (hasWindow) return refusal('has-window');
    const terminal = channels.find(({ kind }) => kind === 'tty');
    const holder = processes.find(({ pid }) => pid === terminal?.pid);
    const isInForeground = processes.some(({ outerPid }) => {
      const { pgrp, tpgid } = readStat(outerPid) ?? {};
      return pgrp !== undefined && pgrp === tpgid;
    });
    if (terminal === undefined || holder === undefined || !isInForeground) return undefined;
    const settings = await this.agent.files
      .terminal(processRef(holder, toOwner(user)), terminal.fd)
      .catch(() => undefined);
    return settings !== undefined && isNonCanonical(settings) ? refusal('interactive-terminal') : undefined;
  }

  // Repeats the preflight checks for a tree that holds file locks. POSIX locks that are held only briefly are
  // ignored, because the freeze will wait for a moment without them. A non-empty `lock` in the result
  // explains why the tree can migrate only to a target that uses homefs, the FUSE mount of the home node's
  // files.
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
    const canKeepPosixLocks = persistentLocks !== 'WRITE' || canLeaveLocksAtHome(this.agent, root);
    const ignoresLock: IgnoredLocks = (kind, path) =>
      isTransferable(kind, path) && (kind !== 'POSIX' || canKeepPosixLocks);
    const last = await this.facts(root, { ignoresLock });
    const reason =
      last.reason ?? (await mappedFileLockerReason(last.processes, sharedWritableMaps(last.maps)));
    return { facts: { ...last, reason }, lock: facts.reason?.message ?? '' };
  }

  /**
   * Runs the preflight checks and gathers the facts about a tree. The options say what is known about the
   * destination.
   *
   * @param onLarge called if the tree is too large for the main thread
   */
  async facts(
    root: NodeProcess,
    { index, ...options }: FactsOptions = {},
    onLarge?: () => void,
  ): Promise<TreeFacts> {
    const nested = isNestedRoot(this.agent, root);
    const context: PreflightContext = {
      table: this.agent.table,
      index: index ?? new DescriptorIndex(this.agent),
      files: this.agent.files,
      reference: namespaceReferenceOf(this.agent, root),
      record: (process) => decodeSets(this.capabilityName(root.pid, process)),
      notifyFilters: notifyFiltersOf(this.agent, root),
      ...this.networkOptionsFor(root),
      returnedStartTimeMs: this.returnedStartTimeMs(root),
      ...options,
      nodeName: (pid) => this.agent.remoteTrees.nodeNameOf(pid),
    };
    const channels = guestRootedAt(this.agent, root)?.record.channels ?? [];
    const channelKeys = root.kind === 'local' || nested ? undefined : new Set(channels.map(({ key }) => key));
    const foreignChannels = channels.filter(({ path }) => path === FOREIGN_PEER).map(({ key }) => key);
    const facts = await gatherTreeFacts(root, { ...context, foreignChannels }, channelKeys, onLarge);
    const blockingReason = await this.blockingReason(root, facts);
    if (blockingReason !== undefined) return { ...facts, reason: blockingReason };
    if (nested)
      return { ...facts, reason: options.isCheckpoint === true ? undefined : this.whyFileStays(root, facts) };
    if (root.kind !== 'guest') return facts;
    return this.withKnownChannels(root, facts);
  }

  private async blockingReason(root: NodeProcess, facts: TreeFacts): Promise<TreeFacts['reason']> {
    return (
      this.whyConfinedToTree(root) ??
      (await this.preflightOrUserReason(root, facts)) ??
      this.whyGuestStays(root, facts)
    );
  }

  // CRIU can take longer to resume thousands of threads than the home node waits. Until then CRIU traces the
  // root, as its sibling in the guest's own cgroup.
  private isStillRestoring(root: NodeProcess): boolean {
    const tracer = this.agent.table.byOuterPid(readStatus(root.outerPid)?.tracerPid ?? 0);
    return (
      root.kind === 'guest' &&
      tracer?.parentOuterPid === root.parentOuterPid &&
      enclosingGuestOf(this.agent, tracer)?.record.pid === root.pid
    );
  }

  private returnedStartTimeMs(root: NodeProcess): number | undefined {
    const hasReturned = homeNode(root.pid) === this.agent.peers.self.id && !hasHomeFiles(this.agent, root);
    return hasReturned ? guestRootedAt(this.agent, root)?.record.startTimeMs : undefined;
  }

  private whyGuestStays(root: NodeProcess, { maps, user }: TreeFacts): Refusal | undefined {
    return (
      this.changedUserReason(root, user) ??
      namelessMappingReason(root, maps) ??
      this.incompleteMemory(root) ??
      this.whyAtFileServerNode(root)
    );
  }

  // A UID that root's guest takes on another node may name another account at home, and has no file server.
  // Even at home, the tree's home record still names root, so only a child can leave, with a record of its own.
  private changedUserReason(root: NodeProcess, user: TreeFacts['user']): Refusal | undefined {
    const record = enclosingGuestOf(this.agent, root)?.record;
    if (record?.user === undefined || (record.user.uid === 0) === (user === 'root')) return undefined;
    if (user === 'root') return refusal('elevated-program', { pid: root.pid });
    const isAtHome = record.home === this.agent.peers.self.id && !hasHomeFiles(this.agent, root);
    return isAtHome && record.pid !== root.pid
      ? undefined
      : refusal('credentials-changed', { pid: root.pid });
  }

  // Adds the check of `access.users` to the preflight.
  // A guest may always leave. A frozen tree has passed this check already, and must not wait for a lookup.
  private async preflightOrUserReason(
    root: NodeProcess,
    { user, reason }: TreeFacts,
  ): Promise<Refusal | undefined> {
    if (reason?.code === 'being-traced' && this.isStillRestoring(root)) return refusal('restore-in-progress');
    return reason !== undefined ||
      root.kind !== 'local' ||
      user === 'root' ||
      this.frozen.get(root.pid) !== undefined
      ? reason
      : whyNotListed(this.agent.config, user.uid);
  }

  // Determines whether the tree could keep its connections and ports on some target, as far as this node
  // knows (`keepsNetwork`). Also determines whether the tree's sockets currently lead to the network proxy
  // krg-netproxy (`isInSandbox`).
  private networkOptionsFor(
    root: NodeProcess,
  ): Pick<PreflightContext, 'keepsNetwork' | 'isAtHome' | 'isInSandbox'> {
    const { config, peers } = this.agent;
    const isAtHome = homeNode(root.pid) === peers.self.id;
    const guest = guestRootedAt(this.agent, root)?.record;
    if (root.kind !== 'guest' || (isAtHome && guest !== undefined && guest.sandbox === undefined))
      return { keepsNetwork: config.sandbox.network, isAtHome, isInSandbox: false };
    const isInSandbox = guest?.sandbox?.hasNetwork === true;
    return { keepsNetwork: isInSandbox && guest.filesNode === undefined, isAtHome, isInSandbox };
  }

  // Returns whether the tree is eligible only through the policy of `krgadm scheduler automatic`, and not
  // through the CAN_MIGRATE capability.
  private migratesAutomatically(root: NodeProcess): boolean {
    const sets = setsOfUser(
      this.capabilityName(root.pid, root),
      root.pid,
      homeUidOf(this.agent.config, root.uid),
    );
    return !hasCapability(sets.effective, 'CAN_MIGRATE') && this.autoMigration.mayMigrate(root);
  }

  // Keeps a child that a guest forked in a sandbox from migrating separately. The child could migrate, but
  // the parent could then not migrate until the child exits.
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

  // Keeps a mapped user's descendant with its tree. The descendant's home is this node, on which the user's own IDs
  // denote somebody else.
  private whyConfinedToTree(root: NodeProcess): Refusal | undefined {
    if (root.kind !== 'guest' || !isMappedId(root.uid)) return undefined;
    const guest = enclosingGuestOf(this.agent, root)?.record;
    return guest?.pid === root.pid && guest.generation >= 0
      ? undefined
      : refusal('mapped-guest', { node: this.agent.peers.self.name });
  }

  // Refuses to separate a process from its job, a tree that restarts from a checkpoint after a failure. If
  // this node failed, the job would restart with a copy of the process while the migrated process still ran
  // elsewhere. A krgrun launcher is exempt, because its program has not started yet.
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
    // The guest's tree is a job only if a process that arrived with the guest has SURVIVE. A child that was
    // forked on this node is not a job of its own, so the child's SURVIVE capability does not count.
    return this.agent.table
      .treeOf(job)
      .some((process) => !isNestedRoot(this.agent, process) && survives(process))
      ? refusal('part-of-job', { root: job.pid, comm: job.stat.comm })
      : undefined;
  }

  // Refuses a guest that runs directly on the node that serves its files, if that node is not the guest's
  // home node. The home node cannot hand over the files that the guest has open there.
  private whyAtFileServerNode(root: NodeProcess): Refusal | undefined {
    const { sandbox, filesNode: fileServerNode } = guestRootedAt(this.agent, root)?.record ?? {};
    return fileServerNode === undefined || sandbox !== undefined ? undefined : refusal('runs-at-file-server');
  }

  // Returns the post-copy status if the tree's memory is incomplete. A child that a guest has forked lacks
  // the same pages as the guest, so a dump of the child would have holes too.
  private whyPostcopyPending(root: NodeProcess): string | undefined {
    return root.kind === 'guest'
      ? this.postcopyClient.problemOf(enclosingGuestOf(this.agent, root)?.record.pid ?? root.pid)
      : undefined;
  }

  private incompleteMemory(root: NodeProcess): Refusal | undefined {
    const status = this.whyPostcopyPending(root);
    return status === undefined ? undefined : refusal('memory-incomplete', { status });
  }

  // The description of a nested tree's shared file is on this node's homefs mount, which no file server can use.
  private whyFileStays(root: NodeProcess, { channels }: TreeFacts): Refusal | undefined {
    const [file] = hasHomeFiles(this.agent, root) ? sharedFilesOf(channels) : [];
    return file && refusal('shared-file-needs-homefs', file);
  }

  // Matches a guest's channels (its relayed descriptors) against the guest's record. The channels keep the
  // IDs and properties that the home node assigned. A channel that is not in the record does not lead to the
  // shim but to another process on this node, which prevents the migration.
  private async withKnownChannels(root: NodeProcess, facts: TreeFacts): Promise<TreeFacts> {
    const record = guestRootedAt(this.agent, root)?.record;
    if (record === undefined) return { ...facts, reason: refusal('not-tree-root', { pid: root.pid }) };
    const channelsByKey = new Map(record.channels.map((channel) => [channel.key, channel]));
    const unknownChannel = facts.channels.find(({ kind, key }) => kind !== 'file' && !channelsByKey.has(key));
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
    const files = await findGuestSharedFiles(this.agent, record, facts);
    if (!files.ok) return { ...facts, reason: files.error };
    const streams = facts.channels
      .filter(({ kind }) => kind !== 'file')
      .map((channel) => ({
        ...channel,
        id: channelsByKey.get(channel.key)?.id ?? channel.id,
        path: channelsByKey.get(channel.key)?.path ?? channel.path,
        shared: channelsByKey.get(channel.key)?.shared ?? false,
      }));
    return { ...facts, channels: [...streams, ...files.value] };
  }

  /**
   * Builds the tree's description from the gathered facts.
   *
   * @param knownArgs the command lines of `facts.processes`, if the caller has read them since the freeze
   * @throws if a file system does not respond
   */
  async description(
    ref: TreeRef__Output,
    root: NodeProcess,
    facts: TreeFacts,
    knownArgs?: readonly (readonly string[])[],
  ): Promise<TreeDescription> {
    const { config, table } = this.agent;
    const guest = guestRootedAt(this.agent, root)?.record;
    return {
      tree: ref,
      processes: await this.processMessages(root, facts, knownArgs),
      channels: await this.channelMessages(facts, guest?.channels ?? []),
      terminals: facts.terminals,
      highestDescriptor: facts.highestDescriptor,
      sockets: [...facts.sockets],
      openDirectories: directoryFingerprints(facts),
      ...(await this.targetRequirements(root, facts)),
      cpuMs: root.stat.cpuTicks * TICK_MS + (guest?.cpuMsBefore ?? 0),
      guestUsage: this.agent.guests.usageOf(root.pid),
      startTimeMs:
        guest?.startTimeMs ?? Math.round(Date.now() - readUptimeMs() + root.stat.startTicks * TICK_MS),
      ppid: guest?.ppid ?? table.byOuterPid(root.parentOuterPid)?.pid ?? 0,
      relations: processRelationsOf(this.agent, root),
      ...toOwnerFields(withHomeIds(config, facts.user)),
      hardLimits: readHardLimits(facts.processes, toOwner(facts.user)),
      homefsObstacle: whyRootCannotUseHomefs(
        facts.processes.map(({ outerPid }) => outerPid),
        facts.user,
      ),
      clocks: clocksOf(root.outerPid),
      sandbox: foreignSandboxOf(this.agent, root),
      limits: this.limitsOf(ref.pid, root),
      ...describeParent(table, root, toOwner(facts.user), guest !== undefined),
    };
  }

  private async processMessages(
    root: NodeProcess,
    facts: TreeFacts,
    knownArgs: readonly (readonly string[])[] | undefined,
  ): Promise<TreeDescription['processes']> {
    const { config, table } = this.agent;
    const args = knownArgs ?? (await this.agent.files.procMemory.arguments(facts.processes));
    const migratesAutomatically = this.migratesAutomatically(root);
    const capabilityNameOf = this.capabilityNamesFor(root.pid, facts);
    const uid = facts.user === 'root' ? root.uid : facts.user.uid; // a cached UID of 0 would mean no owner
    const effectiveCapabilityName = (process: NodeProcess): string => {
      const name = capabilityNameOf(process);
      // Add CAN_MIGRATE, because other nodes see only the capability cgroup's name and not this node's
      // policy.
      return migratesAutomatically ? withMigration(name, root.pid, homeUidOf(config, uid)) : name;
    };
    return facts.processes.map((process, index) => ({
      pid: process.pid,
      ppid: table.byOuterPid(process.parentOuterPid)?.pid ?? 0,
      comm: process.stat.comm,
      args: [...(args[index] ?? [])],
      capabilities: effectiveCapabilityName(process),
      uid: homeUidOf(config, readUid(process, facts)),
    }));
  }

  /**
   * Checks whether the tree's user could reopen the tree's files on this node, as a restart from a checkpoint
   * would require. The check always succeeds for root.
   */
  async checkLocalFiles(root: NodeProcess, facts: TreeFacts): Promise<FileComparison> {
    const { user } = facts;
    if (user === 'root') return { reason: undefined, rootOpened: [] };
    const { files } = this.agent;
    const reference = namespaceReferenceOf(this.agent, root);
    const identities = await identifyFiles(files, verifiedLookup(files, facts), reference, facts.files);
    return compareFiles(files, reference, user, identities as FileIdentity__Output[]);
  }

  // Returns the files, memory, CPU features and CRIU version that a target needs to run the tree.
  private async targetRequirements(
    root: NodeProcess,
    facts: TreeFacts,
  ): Promise<
    Pick<TreeDescription, 'files' | 'rssBytes' | 'hugePagesBytes' | 'cpuFeatures' | 'code' | 'criuVersion'>
  > {
    const { files } = this.agent;
    const lookup = verifiedLookup(files, facts);
    const code = encodeCodeMappings(facts.maps);
    const arrivalRecord = guestRootedAt(this.agent, root)?.record;
    // A tree that uses homefs sees the same files on every target, so there is nothing to compare.
    const usesHomeFiles = hasHomeFiles(this.agent, root);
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
      criuVersion: this.agent.criuHealth.status?.version ?? '',
      // The process table rereads only processes that have run, but post-copy also fills a sleeping process.
      rssBytes: facts.processes.reduce(
        (sum, { outerPid, stat }) => sum + (readStat(outerPid) ?? stat).rssBytes,
        0,
      ),
      hugePagesBytes: facts.processes.reduce(
        (sum, process) => sum + (readStatus(process.outerPid)?.hugePagesBytes ?? 0),
        0,
      ),
    };
  }

  /**
   * Returns the name of the cgroup that encodes a process's Kerrighed capabilities, or an empty string if
   * there is none. A frozen process is in the freeze cgroup, so the name of its original cgroup is used.
   */
  capabilityName(rootPid: number, process: NodeProcess): string {
    return this.agent.cgroups.recordAt(this.cgroupOf(rootPid, process));
  }

  // Returns the resource limits of the tree's cgroups on the home node, which apply on every node.
  private limitsOf(rootPid: number, root: NodeProcess): CgroupLimits | undefined {
    return (
      guestRootedAt(this.agent, root)?.record.limits ??
      this.agent.cgroups.limitsAt(this.cgroupOf(rootPid, root))
    );
  }

  private cgroupOf(rootPid: number, { outerPid }: NodeProcess): string | undefined {
    return this.frozen.get(rootPid)?.record.origins[outerPid] ?? this.agent.cgroups.pathOf(outerPid);
  }

  /**
   * Returns a function that gives each process's capability cgroup name on the target. An unprivileged CRIU
   * can apply krgrun's seccomp filter only to all restored processes or to none. If any process has the
   * filter, all processes are therefore marked as filtered.
   */
  capabilityNamesFor(
    rootPid: number,
    { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
  ): (process: NodeProcess) => string {
    const effectiveCapabilityName = (process: NodeProcess): string => this.capabilityName(rootPid, process);
    const isFiltered =
      user !== 'root' &&
      processes.some((process) => decodeSets(effectiveCapabilityName(process))?.filtered === true);
    return isFiltered
      ? (process) => withFilter(effectiveCapabilityName(process), rootPid)
      : effectiveCapabilityName;
  }

  // Converts the channels to protocol messages. A channel that the guest has closed stays in the list with
  // descriptor -1, because some of its data may still be in transit to the home node.
  private async channelMessages(
    facts: TreeFacts,
    knownChannels: readonly { id: number; kind: string; direction: string; path: string; shared: boolean }[],
  ): Promise<TreeDescription['channels']> {
    const refs = processRefs(facts.processes, toOwner(facts.user));
    const openChannels = await Promise.all(
      facts.channels.map(async (channel) => ({
        ...channel,
        key: channel.restoreKey,
        tty: await this.agent.files.channelTerminal(refs.get(channel.pid) ?? NO_PROCESS, channel),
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
