// The one check of local callers. Every connection to a socket in /run/krg gets a `LocalCaller` from this
// module, and each request names the access that it needs. The agent refuses users whom krg.toml does not
// list, subordinate UIDs, and processes whose confinement the request would lift. See
// docs/design/threat-model.md.
import { unlessStalled, hasDetachedRoot } from '../../platform/linux/proc/exec-locked-entries';
import { decodeSets } from '../../../proto/capability-cgroup';
import { refusal, type Refusal } from '../../../proto/errors';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import type { AgentContext } from '../../context';
import { whyNotListed } from '../../platform/linux/account-names';
import {
  admitsOutsideCallers,
  describeConfinement,
  hasAgentCapabilities,
  readSecurityContext,
  type Access,
  type SecurityContext,
} from '../../platform/linux/proc/confinement';
import { readStatus } from '../../platform/linux/proc/proc';
import { readStartTicksOf } from '../../platform/linux/proc/process-ref';
import { chargedUidOf, subordinateOwnerOf } from '../../platform/linux/subordinate-ids';
import {
  createCgroupProbe,
  probeConfinement,
  type ProbeResult,
} from '../../platform/native/confinement-probe';
import type { LocalCaller, Peer } from '../../platform/native/peer-credentials';
import { countNotifyFilters } from './nested-trees';
import { namespaceReferenceOf } from './tree-sandbox';
import { UNKNOWN_USER_NAME } from '../../platform/linux/user-names';
import { userNameOf } from '../../platform/linux/visiting-users';
import { homeIdentityOf, isMappedId } from '../../platform/linux/mapped-users';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'files' | 'guestNamespace' | 'guests' | 'nativeDirectory' | 'peers' | 'table'
>;

const NOBODY = 65_534;

export class CallerCheck {
  private readonly own: SecurityContext;
  /** The number of seccomp filters that all processes have inherited, as from a container's runtime. */
  private readonly commonFilters: number;

  constructor(private readonly agent: Dependencies) {
    const own = readSecurityContext(process.pid);
    if (own === undefined) throw new Error("cannot read the agent's security context from /proc");
    this.own = own;
    // The agent's own count would include the filters of its systemd unit, which other services do not share.
    this.commonFilters = Math.min(own.seccompFilters, readStatus(1)?.seccomp.filters ?? 0);
  }

  /** Returns the caller behind a new connection. A permission, once granted, lasts as long as the connection. */
  identify(peer: Peer): LocalCaller {
    const verdicts = new Map<Access, Promise<Refusal | undefined>>();
    const limitsUid = unlessStalled(() => this.limitsUidOf(peer));
    const whyDenied = async (access: Access): Promise<Refusal | undefined> => {
      if (limitsUid === undefined) return refusal('stalled-in-execve', { pid: peer.pid });
      const unlisted = await this.whyNotListed(peer);
      if (unlisted !== undefined) return unlisted;
      const verdict = verdicts.get(access) ?? this.whyConfined(peer, access);
      verdicts.set(access, verdict);
      const reason = await verdict;
      if (reason?.code === 'confinement-unknown') verdicts.delete(access);
      return reason;
    };
    const { uid, gid, pid } = peer;
    const refreshUserName = async (): Promise<Refusal | undefined> => {
      try {
        // A user has thousands of subordinate UIDs, and must not start a helper for each.
        if (subordinateOwnerOf(uid) === undefined) caller.userName = await this.userNameOf(uid);
        return undefined;
      } catch (error) {
        return refusal('account-unknown', {
          uid,
          node: this.agent.peers.self.name,
          error: (error as Error).message,
        });
      }
    };
    const caller = {
      uid,
      gid,
      pid,
      userName: UNKNOWN_USER_NAME,
      limitsUid: limitsUid ?? NOBODY,
      whyDenied,
      refreshUserName,
    };
    return caller;
  }

  /** Returns the name that other nodes compare for a local process with this UID. Rejects if the lookup fails. */
  userNameOf(uid: number): Promise<string> {
    return userNameOf(this.agent.config, uid);
  }

  /**
   * Returns a refusal unless krg.toml lets the caller use krg: through `access.users` or, for a guest, through
   * `access.guests`. A subordinate UID counts as its owner.
   */
  async whyNotListed({ pid, uid }: Pick<Peer, 'pid' | 'uid'>): Promise<Refusal | undefined> {
    const { config, guestNamespace } = this.agent;
    if (homeIdentityOf(config, uid) !== undefined) return undefined; // admitted by `access.mapped_users`
    const unlisted = await whyNotListed(config, chargedUidOf(uid));
    if (unlisted === undefined || pid === 0) return unlisted;
    const namespace = unlessStalled(() => readSecurityContext(pid))?.namespaces.pid;
    const isGuest = namespace !== undefined && namespace === guestNamespace.pidNamespace;
    return isGuest ? whyNotListed(config, chargedUidOf(uid), 'guests') : unlisted;
  }

  // Only the real root is exempt from the limits per user.
  private limitsUidOf({ uid, pid }: Peer): number {
    if (uid !== 0 || pid === 0) return chargedUidOf(uid);
    const context = readSecurityContext(pid);
    return context !== undefined && hasAgentCapabilities(context, this.own) ? uid : NOBODY;
  }

  /** Returns why the agent must not grant `access` to a process, or undefined if the process is unconfined. */
  async whyConfined(peer: Peer, access: Access): Promise<Refusal | undefined> {
    const { pid, startTicks, procInode } = peer;
    if (pid === 0)
      return admitsOutsideCallers(this.agent.config.paths.run)
        ? undefined
        : refusal('caller-confined', { confinement: "a PID namespace outside the agent's" });
    const context = this.contextOf(pid);
    if (context === undefined) return exited();
    const reason =
      this.whyVisiblyConfined(peer, context, access) ??
      (await this.whyLabeled(peer)) ??
      (await this.probe(peer, context, access));
    await awaitUserTurn(chargedUidOf(peer.uid));
    // Checked last, because only then has the PID denoted the same process throughout.
    return readStartTicksOf(pid, procInode) === startTicks ? reason : exited();
  }

  /**
   * Like `whyConfined`, for a thread that cannot be stopped because it is waiting for the answer in the kernel,
   * in execve(2) or in a file access. Except for public data, a thread that could have entered a Landlock
   * domain without privileges counts as confined.
   */
  async mayBeConfined(tid: number, uid: number, access: Access): Promise<boolean> {
    if ((await this.whyLabeled({ pid: tid, uid })) !== undefined) return true;
    const context = this.contextOf(tid);
    if (context === undefined || this.whyVisiblyConfined({ pid: tid, uid }, context, access) !== undefined)
      return true;
    const isRestricted = context.hasNoNewPrivs || this.hasAddedFilter(context);
    return access !== 'list' && isRestricted && !this.hasRecordedFilter(tid, context);
  }

  /** Decides for a thread that is accessing /run/krg/proc. `tid` is 0 outside the agent's PID namespace. */
  async mayRead(tid: number, uid: number, access: Access): Promise<boolean> {
    if ((await this.whyNotListed({ pid: tid, uid })) !== undefined) return false;
    return tid === 0
      ? admitsOutsideCallers(this.agent.config.paths.run)
      : !(await this.mayBeConfined(tid, uid, access));
  }

  // The result counts only the seccomp filters that the program has chosen.
  private contextOf(pid: number): SecurityContext | undefined {
    const context = readSecurityContext(pid);
    if (context === undefined || context.seccompFilters === 0) return context;
    return { ...context, seccompFilters: context.seccompFilters - countNotifyFilters(this.agent, pid) };
  }

  private async whyLabeled({ pid, uid }: Pick<Peer, 'pid' | 'uid'>): Promise<Refusal | undefined> {
    return firstRefusal(await this.agent.files.labels.probe([{ outerPid: pid, uid }]));
  }

  private whyVisiblyConfined(
    { pid, uid }: Pick<Peer, 'pid' | 'uid'>,
    context: SecurityContext,
    access: Access,
  ): Refusal | undefined {
    if (access !== 'list' && subordinateOwnerOf(uid) !== undefined)
      return refusal('subordinate-uid', { uid });
    if (access !== 'list' && isMappedId(uid))
      return refusal('mapped-guest', { node: this.agent.peers.self.name });
    const confinement =
      describeConfinement(access, { ...context, uid }, this.referenceOf(pid, context), this.own) ??
      (hasDetachedRoot(pid) ? 'a changed root directory' : undefined);
    return confinement === undefined ? undefined : refusal('caller-confined', { confinement });
  }

  // Returns the namespaces that krg gave to a guest, and the agent's own for any other process.
  private referenceOf(pid: number, { namespaces }: SecurityContext): SecurityContext['namespaces'] {
    const { guestNamespace, table } = this.agent;
    if (namespaces.pid !== guestNamespace.pidNamespace) return this.own.namespaces;
    table.refreshChanged();
    const process = table.byOuterPid(pid);
    const reference = process && namespaceReferenceOf(this.agent, { ...process, kind: 'guest' });
    return (typeof reference === 'number' ? readSecurityContext(reference)?.namespaces : undefined) ?? {};
  }

  // A privileged process can enter a Landlock domain without no_new_privs, so every caller is probed, unless
  // the request is only for public data or for a place in the queue. Seccomp cannot hide data by its name, so it matters only for control.
  private async probe(
    { pid, startTicks, procInode }: Peer,
    context: SecurityContext,
    access: Access,
  ): Promise<Refusal | undefined> {
    const isHarmless = access === 'list' || access === 'submit';
    if (isHarmless && !context.hasNoNewPrivs) return undefined;
    const checksFilter = access === 'control' && this.hasAddedFilter(context);
    const scope = !checksFilter ? 'landlock' : countNotifyFilters(this.agent, pid) > 0 ? 'guest' : 'all';
    const results = await Promise.all([
      probeConfinement(this.agent.nativeDirectory, { outerPid: pid, startTicks, procInode }, scope),
      ...(access === 'control' ? [createCgroupProbe(this.agent)(pid)] : []),
    ]);
    return firstRefusal(results) ?? this.whyProbeForgeable(pid);
  }

  // The kernel lets no tracer with a seccomp filter suspend the tracee's filters, which can then forge the result of
  // the probe. The count is read after the probe, because a process can add a filter at any time, but remove none.
  private whyProbeForgeable(pid: number): Refusal | undefined {
    if (this.own.seccompFilters === 0) return undefined;
    const context = this.contextOf(pid);
    if (context === undefined) return exited();
    return this.hasAddedFilter(context)
      ? refusal('caller-confined', { confinement: 'a seccomp filter' })
      : undefined;
  }

  private hasAddedFilter({ seccompFilters }: SecurityContext): boolean {
    return seccompFilters > this.commonFilters;
  }

  // The agent records krgrun's filter only for a process that passed this check, and the filter keeps the
  // process and its descendants from entering a Landlock domain afterwards. The record is only a hint, because a
  // process with UID 0 can join any cgroup, and must never replace a probe that is possible.
  private hasRecordedFilter(pid: number, { seccompFilters }: SecurityContext): boolean {
    const { cgroups } = this.agent;
    return seccompFilters === 1 && decodeSets(cgroups.recordAt(cgroups.pathOf(pid)))?.filtered === true;
  }
}

function firstRefusal(results: readonly ProbeResult[]): Refusal | undefined {
  for (const found of results) {
    if ('error' in found) return refusal('confinement-unknown', { error: found.error });
    if (found.confinement !== undefined)
      return refusal('caller-confined', { confinement: found.confinement });
  }
  return undefined;
}

function exited(): Refusal {
  return refusal('confinement-unknown', { error: 'the process that opened the connection has exited' });
}
