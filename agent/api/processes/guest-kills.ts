// Performs a guest's kill(2) for a process on another node, usually the guest's home node. krg-init reports the
// call (native/guests/init/kill-relay.h), and the calling thread waits for the result. The signal takes the path of
// krgkill, so the target's kernel checks the permission with the caller's credentials.
import { constants } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { homeNode, isGuestRangePid, MAX_NODE, type Actor__Output } from '../../../proto';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import type { AgentContext } from '../../context';
import { passForeignBarrier } from '../../migration/sandbox/tree-barriers';
import type { DirectSignals } from '../../migration/source/direct-signals';
import type { CallerCheck } from '../../migration/trees/caller-check';
import { enclosingGuestOf } from '../../migration/trees/nested-trees';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { readStat } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import type { KillHandler, ReportedKill } from '../../platform/native/kill-relay';
import type { Signals } from './signals';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'log' | 'peers' | 'table'>;

const { EIO, EPERM, ESRCH } = constants.errno;
const NOBODY_GID = 65_534; // kill(2) does not check groups
const RETRY_DELAY_MS = 200;
const MAX_FAILED_CALLS = 25; // a call can fail because the agent exits, or because it denies the call for good

/** 0 or an errno value, or why the node has not answered. */
type Outcome = number | 'unreachable' | 'failed';

interface Route {
  /** The node that has assigned the target's PID. */
  readonly node: number;
  readonly isHome: boolean;
}

/** The node whose processes the guest would see without krg. For a nested tree, the first tree's home node. */
function originOf({ filesNode, home }: GuestRecord): number {
  return filesNode ?? home;
}

/** Sends signal 0, which is safe to repeat. Like a file access, the probe waits for an unreachable home node. */
async function probe(send: () => Promise<Outcome>, { isHome }: Route): Promise<number> {
  for (let failures = 0; failures < MAX_FAILED_CALLS;) {
    const outcome = await send();
    if (typeof outcome === 'number') return outcome;
    if (!isHome) return ESRCH;
    if (outcome === 'failed') failures++;
    await delay(RETRY_DELAY_MS, undefined, { ref: false });
  }
  return EIO;
}

export class GuestKills {
  /** By user, so that the threads of one user cannot occupy the main thread. */
  private readonly lookupMutex = new KeyedMutex();
  /** By user and node. Each request starts a helper on the target's node. */
  private readonly requestMutex = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly signals: Signals,
    private readonly callers: CallerCheck,
    private readonly directSignals: DirectSignals,
  ) {}

  readonly handle: KillHandler = async (call, isAwaited) => {
    try {
      return await this.perform(call, isAwaited);
    } catch (error) {
      this.agent.log.warn({ pid: call.pid, error: String(error) }, "cannot perform a guest's kill");
      return EIO;
    }
  };

  private async perform(call: ReportedKill, isAwaited: () => boolean): Promise<number | undefined> {
    const { pid, uid, target, signal } = call;
    const caller = await this.lookupMutex.runExclusive(uid, () => this.findCaller(pid, uid));
    const guest = caller && enclosingGuestOf(this.agent, caller)?.record;
    const route = guest && this.routeTo(target, guest);
    if (caller === undefined || guest === undefined || route === undefined) return undefined;

    const { outerPid } = caller;
    const isWaiting = (): boolean =>
      isAwaited() && (readStat(outerPid)?.startTicks ?? Infinity) <= call.callTicks;
    const actor = { uid, gid: NOBODY_GID, pid, userName: await this.callers.userNameOf(uid) };
    const send = (number: number): Promise<Outcome> =>
      this.requestMutex.runExclusive(uid * (MAX_NODE + 1) + route.node, async () =>
        isWaiting() ? this.send(route.node, target, number, actor) : EIO,
      );
    const result = await probe(() => send(0), route);
    if (result === ESRCH) return this.reportMissing(target, guest, uid);
    if (result !== 0 || signal === 0) return result;
    if (!(await this.callers.mayRead(outerPid, uid, 'control'))) return EPERM;
    // A signal to another remote node bypasses the home node's relay. The target's node waits only briefly for its
    // cache, whereas a program can wait as long as the relay would.
    await this.passBarrier(guest, route.node, uid);
    return send(signal).then((outcome) => (typeof outcome === 'number' ? outcome : EIO));
  }

  // Returns undefined if the local kernel is to answer.
  private routeTo(target: number, guest: GuestRecord): Route | undefined {
    const { peers } = this.agent;
    // The deputy of a process of the tree can outlast the process.
    if (guest.hasKillFilter !== true || guest.pids.includes(target)) return undefined;
    // A migrating guest of this node gets the signal through its deputy.
    const local = this.agent.table.byPid(target);
    if (local?.kind === 'guest' && !this.directSignals.isInTransit(local.outerPid)) return undefined;
    const node = homeNode(target) ?? originOf(guest);
    const isHome = node === guest.home || node === originOf(guest);
    const isForkedElsewhere =
      isGuestRangePid(target, node) && node !== peers.self.id && !peers.isRootless(node);
    return isHome || isForkedElsewhere ? { node, isHome } : undefined;
  }

  // Returns ESRCH, or undefined if the local kernel is to answer.
  private async reportMissing(target: number, guest: GuestRecord, uid: number): Promise<number | undefined> {
    const { peers, table } = this.agent;
    // The target is migrating from or to this node, but has no deputy.
    if (table.byPid(target)?.kind === 'guest') return undefined;
    // A caller that learns of an exit must also see the file changes of the process that has exited.
    await this.passBarrier(guest, peers.self.id, uid);
    return ESRCH;
  }

  // Waits until the cache on `node` reflects all earlier changes to the guest's files.
  private async passBarrier(guest: GuestRecord, node: number, uid: number): Promise<void> {
    if (guest.sandbox?.hasFiles === true)
      await passForeignBarrier(this.agent.peers, originOf(guest), { target: node, uid });
  }

  private async findCaller(pid: number, uid: number): Promise<NodeProcess | undefined> {
    await awaitUserTurn(chargedUidOf(uid));
    this.agent.table.refreshChanged();
    return this.agent.table.byPid(pid);
  }

  private async send(node: number, id: number, value: number, actor: Actor__Output): Promise<Outcome> {
    const request = { action: 'kill', value, actor, targets: [{ kind: 'process', id, listed: null }] };
    const reply = await this.signals.request(node, request);
    if (!reply.ok) return reply.error.code === 'peer-call-failed' ? 'failed' : 'unreachable';
    const { errno = EIO, message = '' } = reply.value.results?.[0] ?? {};
    return message === '' && [0, EPERM, ESRCH].includes(errno) ? errno : EIO;
  }
}
