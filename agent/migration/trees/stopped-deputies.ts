// Deputies that SIGSTOP has stopped cannot say so: they are looked at, and their members are stopped elsewhere.
// Those whose members were continued there go on.
import { constants } from 'node:os';
import { join } from 'node:path';
import { execFile } from '../../platform/linux/child-process';
import { readStat } from '../../platform/linux/proc/proc';
import { SENTINEL_COMM, type ProcessTable } from '../../platform/linux/process-table';
import type { RemoteTrees } from './remote-trees';

const SIGNAL_TIMEOUT_MS = 5_000;

/** How a deputy was when the scheduler had counted this for it. */
interface DeputySample {
  readonly schedstat: string | undefined;
  /** How often it had been given a CPU when it was stopped, which tells one stop from the next. */
  readonly stopId: number | undefined;
  /** Its process group was stopped, a witness there too. */
  readonly withGroup: boolean;
}

export class StoppedDeputies {
  private samples: ReadonlyMap<number, DeputySample> = new Map();

  constructor(
    private readonly remoteTrees: RemoteTrees,
    private readonly table: ProcessTable,
    private readonly nativeDirectory: string,
  ) {}

  /** Periodic. About 3 us a deputy: one that was given no CPU since the last look is as it was. */
  forwardStops(): void {
    const samples = new Map<number, DeputySample>();
    for (const tree of this.remoteTrees.all()) {
      for (const processPid of tree.record.pids) {
        const outerPid = tree.outerPid(processPid);
        const sample = this.sampleDeputy(outerPid);
        samples.set(outerPid, sample);
        if (sample.stopId === undefined) continue;
        if (tree.takeContinued(processPid, sample.stopId)) this.continueDeputy(outerPid);
        else tree.forwardStop(processPid, sample.stopId, sample.withGroup); // said again, in case it was not heard
      }
    }
    this.samples = samples;
  }

  // As from itself, by which a deputy knows that this SIGCONT is not for its body.
  private continueDeputy(outerPid: number): void {
    const args = ['kill', 0, 0, outerPid, constants.signals.SIGCONT, outerPid].map(String);
    execFile(join(this.nativeDirectory, 'krg-procctl'), args, { timeout: SIGNAL_TIMEOUT_MS }).catch(
      () => undefined,
    );
  }

  private sampleDeputy(outerPid: number): DeputySample {
    const schedstat = this.table.schedstatOf(outerPid);
    const previous = this.samples.get(outerPid);
    if (previous !== undefined && schedstat !== undefined && previous.schedstat === schedstat)
      return previous;
    const stat = readStat(outerPid);
    const isStopped = stat?.state === 'T' && this.table.schedstatOf(outerPid) === schedstat;
    return isStopped
      ? { schedstat, stopId: parseRunCount(schedstat), withGroup: this.isGroupStopped(stat.pgrp) }
      : { schedstat, stopId: undefined, withGroup: false };
  }

  private isGroupStopped(group: number): boolean {
    return this.table
      .all()
      .some(
        ({ outerPid, stat }) =>
          stat.comm === SENTINEL_COMM && stat.pgrp === group && readStat(outerPid)?.state === 'T',
      );
  }
}

function parseRunCount(schedstat: string | undefined): number {
  return Number(schedstat?.trim().split(' ').at(2)) % 2 ** 32;
}
