// Moves krgruns by CRIU before they execute their program, where that could not be born on the other node.
// Each waits for a signal, and is on disk, since without one it would wait for ever.
import { join } from 'node:path';
import type { Refusal } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { RecordStore, type NodeLocalResources } from '../../platform/daemon/record-store';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readProcLink, readStat } from '../../platform/linux/proc/proc';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import type { Caller } from '../../platform/native/peer-credentials';
import type { CapabilityChanger, Migrator } from '../../migration/common/operations';
import type { AgentContext } from '../../context';
import type { RunClient } from './run-client';
import type { RunRequest } from './run-request';
import { refusalIn } from '../../cluster/rpc/peer-client';

const MIGRATED_SIGNAL = 'SIGUSR1'; // the process runs on the node it asked for: exec now
const NOT_MIGRATED_SIGNAL = 'SIGUSR2'; // it is where it was: ask why
const POLL_INTERVAL_MS = 500;
const MAX_STORED_REASONS = 100; // sentences nobody came back for

interface WaitingRecord {
  readonly pid: number;
  readonly outerPid: number;
  readonly startTicks: number;
  readonly locked: boolean;
}

/** What of krgrun's wish a move goes by. */
interface PreExecRequest extends NodeLocalResources, Pick<RunRequest, 'pid' | 'locked'> {
  readonly caller: Caller;
}

export class PreExecMigrations {
  private readonly reasons = new Map<number, Refusal>();
  private readonly waitingStore: RecordStore<WaitingRecord>;

  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'config' | 'peers'>,
    private readonly migrations: Pick<Migrator, 'migrateAs'>,
    private readonly processes: CapabilityChanger,
    private readonly isFrozen: (pid: number) => boolean,
  ) {
    this.waitingStore = new RecordStore(join(agent.config.paths.state, 'waiting'), 'agent');
  }

  /**
   * Tells the processes that waited when an earlier agent died what became of them, as soon as that is
   * settled.
   */
  recover(): void {
    for (const record of this.waitingStore.readAll()) this.notifyWhenSettled(record);
  }

  private notifyWhenSettled(record: WaitingRecord): void {
    if (this.isFrozen(record.pid))
      return void setTimeout(() => this.notifyWhenSettled(record), POLL_INTERVAL_MS).unref();
    const isRemote = this.agent.remoteTrees.locate(record.pid).node !== 0;
    void this.lockAndNotify(
      record,
      isRemote ? undefined : refuse('launch-interrupted', { node: this.agent.peers.self.name }).error,
    );
  }

  /** Why a krgrun was not moved; told once. */
  takeFailureReason(pid: number): Refusal {
    const reason = this.reasons.get(pid) ?? refuse('launch-failure-unknown', { pid }).error;
    this.reasons.delete(pid);
    return { ...reason, kind: 'failed' };
  }

  /**
   * Has a krgrun wait, and moves it. It closes its socket first: an open one to the agent would be a reason
   * not to move.
   */
  start(
    client: RunClient,
    { pid, locked, nodeFiles, nodeNetwork, caller }: PreExecRequest,
    { outerPid, stat }: NodeProcess,
    node: string,
  ): void {
    const record = { pid, outerPid, startTicks: stat.startTicks, locked };
    this.waitingStore.write(pid, record);
    client.onceClosed(() => void this.migrate(record, node, caller, { nodeFiles, nodeNetwork }));
    client.end('wait\n');
  }

  // In the name of its user: it may be a program by now in which he has no say.
  private async migrate(
    record: WaitingRecord,
    node: string,
    { uid, gid }: Caller,
    nodeOptions: NodeLocalResources,
  ): Promise<void> {
    const actor = { uid, gid, pid: 0 };
    const refusal = await this.migrations.migrateAs(actor, record.pid, node, 'krgrun', nodeOptions);
    await this.lockAndNotify(record, refusal);
  }

  // What is locked cannot be moved, so the lock comes last.
  private async lockAndNotify(record: WaitingRecord, reason: Refusal | undefined): Promise<void> {
    if (reason !== undefined || !record.locked) return this.notify(record, reason);
    const locked = await this.processes.changeCapabilities({
      pid: record.pid,
      changes: [{ set: 'lock', spec: 'on' }],
      actor: SYSTEM_ACTOR,
    });
    this.notify(record, refusalIn(locked));
  }

  private notify({ pid, outerPid, startTicks }: WaitingRecord, reason: Refusal | undefined): void {
    this.waitingStore.remove(pid); // before: a second signal would meet the program itself
    if (!isWaiting({ outerPid, startTicks })) return;
    if (reason !== undefined) {
      if (this.reasons.size >= MAX_STORED_REASONS) this.reasons.clear();
      this.reasons.set(pid, reason);
    }
    try {
      // after a move this is the deputy, which passes it on
      process.kill(outerPid, reason === undefined ? MIGRATED_SIGNAL : NOT_MIGRATED_SIGNAL);
    } catch {
      // it was killed meanwhile: nobody is waiting
    }
  }
}

// Any other program would be ended by the signal.
function isWaiting({ outerPid, startTicks }: Pick<WaitingRecord, 'outerPid' | 'startTicks'>): boolean {
  const program = readProcLink(outerPid, 'exe') ?? '';
  return (
    /\/(krgrun|krg-deputy)( \(deleted\))?$/.test(program) && readStat(outerPid)?.startTicks === startTicks
  );
}
