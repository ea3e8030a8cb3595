// Connects migrated trees with their parents, on the home node. On the remote node, krg-stand-in has the parent's
// PID. This module delivers the signals that guests send to the stand-in, and reports when the parent has exited.
import { readStat } from '../../platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import { sendSignals } from '../../platform/native/procctl';
import type { RemoteTree } from './remote-tree';

const SIGNAL_TIMEOUT_MS = 10_000;
const INIT_PID = 1;

/** Acts on the parents of the trees whose home is this node. */
export class ParentLinks {
  constructor(
    private readonly table: ProcessTable,
    private readonly nativeDirectory: string,
  ) {}

  /** Called periodically. Tells each tree whose deputy has a new parent that the original parent has exited. */
  reportOrphans(trees: readonly RemoteTree[]): void {
    for (const tree of trees) {
      if (tree.record.ppid <= INIT_PID || !tree.mayReportOrphaned) continue;
      const parent = this.currentParent(tree);
      if (parent !== undefined && parent.pid !== tree.record.ppid) tree.reportOrphaned();
    }
  }

  /**
   * Sends a signal to the tree's original parent, with the tree's credentials and the root's PID as the sender.
   * Never rejects.
   */
  async signalParent(tree: RemoteTree, signal: number): Promise<void> {
    const { user, record } = tree;
    const parent = this.currentParent(tree);
    if (user === undefined) return;
    if (parent?.pid !== record.ppid || record.ppid <= INIT_PID) return;
    const { uid, gid } = user === 'root' ? { uid: 0, gid: 0 } : user;
    const request = {
      uid,
      gid,
      kind: 'TARGET_PROCESS',
      ids: [parent.outerPid],
      signal,
      sender: record.pid,
    } as const;
    await sendSignals(this.nativeDirectory, request, SIGNAL_TIMEOUT_MS).catch(() => undefined);
  }

  private currentParent(tree: RemoteTree): NodeProcess | undefined {
    const { pid, startTicks } = tree.record;
    const deputy = readStat(tree.recordedOuterPid(pid));
    const isDeputy = deputy !== undefined && (startTicks?.[pid] ?? deputy.startTicks) === deputy.startTicks;
    return isDeputy ? this.table.byOuterPid(deputy.ppid) : undefined;
  }
}
