// Detects a PID that several processes have, before a command acts on that PID. A child that a guest has forked
// keeps its PID when its tree migrates, and leaves no deputy that would reserve the PID. The node that assigned
// the PID can therefore assign the PID again. Only such PIDs cost a query of all nodes. See "Duplicate PIDs" in
// docs/design/pids-and-proc.md.
import type { ListedProcess__Output, Process, Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { isForkedByGuest } from '../../../proto/pid';
import type { Peers } from '../../cluster/rpc/peers';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import type { ClusterRequests } from './cluster-requests';

const MAX_NAMED_PIDS = 1000; // a query for more PIDs lists all processes

/** The rows of the processes that have each PID. A PID without a process has no entry. */
export type HoldersByPid = ReadonlyMap<number, readonly Process[]>;

export class PidHolders {
  private readonly queries = new RequestCoalescer<HoldersByPid>();
  /** The PIDs of the next query. Concurrent callers share a query, because `krgwait` makes a call for each PID. */
  private pending: (readonly number[])[] = [];

  constructor(
    private readonly peers: Pick<Peers, 'name'>,
    private readonly processes: Pick<ClusterRequests, 'clusterProcesses'>,
  ) {}

  /**
   * Finds the processes that have the given PIDs. Ignores the PIDs outside the guest ranges, and the nodes that do
   * not answer. The result can contain further PIDs.
   */
  async find(pids: readonly number[]): Promise<HoldersByPid> {
    const forkedPids = pids.filter(isForkedByGuest);
    if (forkedPids.length === 0) return new Map();
    const holders = await this.query(forkedPids);
    // The nodes answer at different times, so a process that migrates meanwhile can appear on two nodes.
    return forkedPids.some((pid) => (holders.get(pid)?.length ?? 0) > 1) ? this.query(forkedPids) : holders;
  }

  /** Returns the refusal `pid-ambiguous` if several processes have the PID, and otherwise undefined. */
  async whyAmbiguous(pid: number): Promise<Refusal | undefined> {
    const holders = (await this.find([pid])).get(pid) ?? [];
    return holders.length > 1 ? this.ambiguityRefusal(pid, holders) : undefined;
  }

  /** Returns the refusal that names the nodes of a PID's holders. */
  ambiguityRefusal(pid: number, holders: readonly Process[]): Refusal {
    const nodes = holders.map(({ node = 0 }) => this.peers.name(node));
    return refusal('pid-ambiguous', { pid, nodes: nodes.sort().join(', ') });
  }

  private query(pids: readonly number[]): Promise<HoldersByPid> {
    this.pending.push(pids);
    return this.queries.run('', async () => {
      const wanted = this.pending.flat();
      this.pending = [];
      const { processes = [] } = await this.processes.clusterProcesses({
        pids: wanted.length > MAX_NAMED_PIDS ? [] : wanted,
        withReasons: false,
        withRelatives: false,
        node: 0,
      });
      return groupByPid(processes);
    });
  }
}

/**
 * Returns the holders of a PID that match a row of an earlier listing. The user must match. The node is only a
 * tiebreaker, because the process may have migrated since the listing.
 */
export function matchListed(holders: readonly Process[], listed: ListedProcess__Output): readonly Process[] {
  const ofUser = holders.filter(({ uid }) => uid === listed.uid);
  const onNode = ofUser.filter(({ node }) => node === listed.node);
  return onNode.length > 0 ? onNode : ofUser;
}

function groupByPid(rows: readonly Process[]): HoldersByPid {
  const groups = new Map<number, Process[]>();
  // The frozen copies come last, so that a running copy represents its process.
  const isFrozen = ({ isFrozenCopy }: Process): boolean => isFrozenCopy === true;
  for (const row of [...rows.filter((other) => !isFrozen(other)), ...rows.filter(isFrozen)]) {
    const holders = groups.get(row.pid ?? 0) ?? [];
    if (!holders.some((holder) => isSameProcess(row, holder))) groups.set(row.pid ?? 0, [...holders, row]);
  }
  return groups;
}

// The source of a migration lists its frozen copy for a while after the target has resumed the process.
function isSameProcess(row: Process, holder: Process): boolean {
  return (
    row.node === holder.node ||
    (row.isFrozenCopy === true && row.uid === holder.uid && row.comm === holder.comm)
  );
}
