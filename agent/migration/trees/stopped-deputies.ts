// Propagates SIGSTOP from deputies to guests, on the home node. A guest is a migrated process, and its deputy
// replaces the guest on the home node. A deputy cannot catch SIGSTOP, so the agent polls the deputies' state.
// The agent also continues a deputy whose guest was continued on the remote node, or has exited.
import { constants } from 'node:os';
import { ownerUid } from '../../../proto';
import { readStat } from '../../platform/linux/proc/proc';
import { SENTINEL_COMM, type ProcessTable } from '../../platform/linux/process-table';
import { sendSignals } from '../../platform/native/procctl';
import type { RemoteTrees } from './remote-trees';

const SIGNAL_TIMEOUT_MS = 5_000;
// Each SIGCONT costs a helper, and a user can stop thousands of deputies again and again.
const MAX_CONTINUES_PER_USER_AND_POLL = 32;

/** A deputy's state, valid while /proc/PID/schedstat still equals `schedstat`. */
interface DeputySample {
  readonly schedstat: string | undefined;
  /**
   * The number of times that the deputy had been scheduled when it stopped, which distinguishes successive
   * stops. Undefined if the deputy is not stopped.
   */
  readonly stopId: number | undefined;
  /** True if the whole process group was stopped, judging by the group's sentinel process. */
  readonly withGroup: boolean;
}

/** Polls all deputies on this node for stops. */
export class StoppedDeputies {
  private samples: ReadonlyMap<number, DeputySample> = new Map();

  constructor(
    private readonly remoteTrees: RemoteTrees,
    private readonly table: ProcessTable,
    private readonly nativeDirectory: string,
  ) {}

  /**
   * Called periodically. Costs about 3 microseconds per deputy, because a deputy that has not run since the
   * last poll is unchanged.
   */
  forwardStops(): void {
    this.samples = this.sampleDeputies();
    const continues = new Map<number, number>(); // by UID
    for (const tree of this.remoteTrees.all()) {
      for (const processPid of tree.record.pids) {
        const outerPid = tree.recordedOuterPid(processPid);
        const sample = this.samples.get(outerPid);
        if (sample?.stopId === undefined || tree.outerPid(processPid) !== outerPid) continue;
        const uid = ownerUid(tree.record.owner ?? { kind: 'root' });
        const count = continues.get(uid) ?? 0;
        if (count < MAX_CONTINUES_PER_USER_AND_POLL && tree.takeContinued(processPid, sample.stopId)) {
          continues.set(uid, count + 1);
          this.continueDeputy(outerPid);
        } else {
          // runs at every poll, so that a stop is sent again after the relay reconnects
          tree.forwardStop(processPid, sample.stopId, sample.withGroup);
        }
      }
    }
  }

  // Reads the sentinels after all deputies, so that a group's stop during the poll is not taken for a single stop.
  private sampleDeputies(): ReadonlyMap<number, DeputySample> {
    const samples = new Map<number, DeputySample>();
    const newStops = new Map<number, { readonly schedstat: string | undefined; readonly group: number }>();
    for (const tree of this.remoteTrees.all())
      for (const outerPid of tree.record.pids.map((pid) => tree.recordedOuterPid(pid))) {
        const schedstat = this.table.schedstatOf(outerPid);
        const previous = this.samples.get(outerPid);
        const isUnchanged =
          previous !== undefined && schedstat !== undefined && previous.schedstat === schedstat;
        samples.set(outerPid, isUnchanged ? previous : { schedstat, stopId: undefined, withGroup: false });
        const group = isUnchanged ? undefined : this.readGroupIfStopped(outerPid, schedstat);
        if (group !== undefined) newStops.set(outerPid, { schedstat, group });
      }
    const stoppedGroups = this.findStoppedGroups(new Set([...newStops.values()].map(({ group }) => group)));
    for (const [outerPid, { schedstat, group }] of newStops)
      samples.set(outerPid, {
        schedstat,
        stopId: parseRunCount(schedstat),
        withGroup: stoppedGroups.has(group),
      });
    return samples;
  }

  // Sends SIGCONT with the deputy's own PID as sender, which tells the deputy not to forward the signal to
  // the guest.
  private continueDeputy(outerPid: number): void {
    const signal = constants.signals.SIGCONT;
    const request = {
      uid: 0,
      gid: 0,
      kind: 'TARGET_PROCESS',
      ids: [outerPid],
      signal,
      sender: outerPid,
    } as const;
    sendSignals(this.nativeDirectory, request, SIGNAL_TIMEOUT_MS).catch(() => undefined);
  }

  // Returns the deputy's process group if the deputy is stopped, and has not run since `schedstat` was read.
  private readGroupIfStopped(outerPid: number, schedstat: string | undefined): number | undefined {
    const stat = readStat(outerPid);
    return stat?.state === 'T' && this.table.schedstatOf(outerPid) === schedstat ? stat.pgrp : undefined;
  }

  // Scans the table once for all groups. Any process can take a sentinel's name, so a scan for each deputy could
  // block the agent for minutes.
  private findStoppedGroups(groups: ReadonlySet<number>): ReadonlySet<number> {
    const stopped = new Set<number>();
    for (const {
      outerPid,
      stat: { comm, pgrp },
    } of groups.size === 0 ? [] : this.table.all())
      if (
        comm === SENTINEL_COMM &&
        groups.has(pgrp) &&
        !stopped.has(pgrp) &&
        readStat(outerPid)?.state === 'T'
      )
        stopped.add(pgrp);
    return stopped;
  }
}

function parseRunCount(schedstat: string | undefined): number {
  return Number(schedstat?.trim().split(' ').at(2)) % 2 ** 32;
}
