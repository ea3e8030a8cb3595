// Moves krgruns by CRIU before they execute their program, where that could not be born on the other node.
// Each waits for a signal, and is on disk, since without one it would wait for ever.
import { join } from 'node:path';
import type { Refusal } from '../../proto';
import { formatRefusal, legacyRefusal } from '../../proto/errors';
import { RecordStore, type NodeOwn } from '../daemon/record-store';
import type { NodeProcess } from '../linux/process-table';
import { readProcLink, readStat } from '../linux/proc/proc';
import { SYSTEM_ACTOR } from '../native/may-signal';
import type { Caller } from '../native/peer-credentials';
import type { MigrationRequests } from '../processes/migration-requests';
import type { ProcessRequests } from '../processes/process-requests';
import type { Machine } from '../units/machine';
import type { RunClient } from './run-client';
import type { Wish } from './run-request';

const MOVED = 'SIGUSR1'; // the process runs on the node it asked for: exec now
const NOT_MOVED = 'SIGUSR2'; // it is where it was: ask why
const RESUME_MS = 500;
const KEPT_REASONS = 100; // sentences nobody came back for

interface WaitingRecord {
  readonly pid: number;
  readonly hostPid: number;
  readonly startTicks: number;
  readonly locked: boolean;
}

/** What of krgrun's wish a move goes by. */
interface MovedWish extends NodeOwn, Pick<Wish, 'pid' | 'locked'> {
  readonly caller: Caller;
}

export class PreExecMoves {
  private readonly reasons = new Map<number, string>();
  private readonly waiting: RecordStore<WaitingRecord>;

  constructor(
    private readonly agent: Pick<Machine, 'awayUnits' | 'config' | 'peers'>,
    private readonly migrations: Pick<MigrationRequests, 'migrateAs'>,
    private readonly processes: Pick<ProcessRequests, 'changeCapabilities'>,
    private readonly isFrozen: (pid: number) => boolean,
  ) {
    this.waiting = new RecordStore(join(agent.config.paths.state, 'waiting'), 'agent');
  }

  /**
   * Tells the processes that waited when an earlier agent died what became of them, as soon as that is
   * settled.
   */
  resume(): void {
    for (const record of this.waiting.readAll()) this.settle(record);
  }

  private settle(record: WaitingRecord): void {
    if (this.isFrozen(record.pid)) return void setTimeout(() => this.settle(record), RESUME_MS).unref();
    const isAway = this.agent.awayUnits.locate(record.pid).node !== 0;
    void this.tellLocked(
      record,
      isAway ? '' : `${this.agent.peers.self.name}'s agent was restarted in the middle of its move`,
    );
  }

  /** Why a krgrun was not moved; told once. */
  whyNotMoved(pid: number): Refusal {
    const sentence = this.reasons.get(pid) ?? 'nothing is known about it';
    this.reasons.delete(pid);
    return legacyRefusal('failed', sentence);
  }

  /**
   * Has a krgrun wait, and moves it. It closes its socket first: an open one to the agent would be a reason
   * not to move.
   */
  begin(
    client: RunClient,
    { pid, locked, nodeFiles, nodeNetwork, caller }: MovedWish,
    { hostPid, stat }: NodeProcess,
    node: string,
  ): void {
    const record = { pid, hostPid, startTicks: stat.startTicks, locked };
    this.waiting.write(pid, record);
    client.onceGone(() => void this.move(record, node, caller, { nodeFiles, nodeNetwork }));
    client.end('wait\n');
  }

  // In the name of its user: it may be a program by now in which he has no say.
  private async move(record: WaitingRecord, node: string, { uid, gid }: Caller, own: NodeOwn): Promise<void> {
    const actor = { uid, gid, pid: 0 };
    const refusal = await this.migrations.migrateAs(actor, record.pid, node, 'krgrun', own);
    await this.tellLocked(record, refusal === undefined ? '' : formatRefusal(refusal));
  }

  // What is locked cannot be moved, so the lock comes last.
  private async tellLocked(record: WaitingRecord, sentence: string): Promise<void> {
    if (sentence !== '' || !record.locked) return this.tell(record, sentence);
    const locked = await this.processes.changeCapabilities({
      pid: record.pid,
      changes: [{ set: 'lock', spec: 'on' }],
      actor: SYSTEM_ACTOR,
    });
    this.tell(record, locked.refusal?.sentence ?? '');
  }

  private tell({ pid, hostPid, startTicks }: WaitingRecord, sentence: string): void {
    this.waiting.remove(pid); // before: a second signal would meet the program itself
    if (!isWaiting({ hostPid, startTicks })) return;
    if (sentence !== '') {
      if (this.reasons.size >= KEPT_REASONS) this.reasons.clear();
      this.reasons.set(pid, sentence);
    }
    try {
      // after a move this is the deputy, which passes it on
      process.kill(hostPid, sentence === '' ? MOVED : NOT_MOVED);
    } catch {
      // it was killed meanwhile: nobody is waiting
    }
  }
}

// Any other program would be ended by the signal.
function isWaiting({ hostPid, startTicks }: Pick<WaitingRecord, 'hostPid' | 'startTicks'>): boolean {
  const program = readProcLink(hostPid, 'exe') ?? '';
  return (
    /\/(krgrun|krg-deputy)( \(deleted\))?$/.test(program) && readStat(hostPid)?.startTicks === startTicks
  );
}
