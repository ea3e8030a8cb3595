// The fallback when remote exec cannot recreate a krgrun process's state on the target: CRIU migrates krgrun
// itself, and krgrun then executes the program there.
//
// krgrun waits for a signal that reports the outcome, and would wait forever without the signal. Each waiting
// process is therefore recorded on disk, so that a restarted agent can still send the signal.
import { join } from 'node:path';
import type { Refusal } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { RecordStore, type NodeLocalResources } from '../../platform/daemon/record-store';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readProcLink, readStat } from '../../platform/linux/proc/proc';
import type { Caller } from '../../platform/native/peer-credentials';
import type { CapabilityChanger, Migrator } from '../../migration/common/operations';
import type { AgentContext } from '../../context';
import { encodeFrame, FRAME } from '../../platform/wire/frames';
import type { RunClient } from './run-client';
import type { RunRequest } from './run-request';
import { refusalIn } from '../../cluster/rpc/peer-client';

const MIGRATED_SIGNAL = 'SIGUSR1'; // krgrun is on the requested node and may exec
const NOT_MIGRATED_SIGNAL = 'SIGUSR2'; // the migration or `--lock` failed; krgrun should query the reason
const POLL_INTERVAL_MS = 500;
const MAX_STORED_REASONS = 100; // bounds reasons that krgrun never fetches

interface WaitingRecord {
  readonly pid: number;
  readonly outerPid: number;
  readonly startTicks: number;
  readonly locked: boolean;
  /** The caller, whose permissions apply: the process may execute a program that the caller may not control. */
  readonly actor: { readonly uid: number; readonly gid: number; readonly pid: number };
}

/** The parts of krgrun's request that the migration needs. */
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
   * Signals the processes that were waiting when the previous agent died, as soon as the outcome of each
   * migration is known.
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

  /** Returns and forgets the reason why a krgrun process was not migrated. */
  takeFailureReason(pid: number): Refusal {
    const reason = this.reasons.get(pid) ?? refuse('launch-failure-unknown', { pid }).error;
    this.reasons.delete(pid);
    return { ...reason, kind: 'failed' };
  }

  /**
   * Tells krgrun to wait, and migrates the process after krgrun has closed its connection. An open socket to
   * the agent would make the migration fail.
   */
  start(
    client: RunClient,
    { pid, locked, nodeFiles, nodeNetwork, caller }: PreExecRequest,
    { outerPid, stat }: NodeProcess,
    node: string,
  ): void {
    const actor = { uid: caller.uid, gid: caller.gid, pid: 0 };
    const record = { pid, outerPid, startTicks: stat.startTicks, locked, actor };
    this.waitingStore.write(pid, record);
    client.onceClosed(() => void this.migrate(record, node, { nodeFiles, nodeNetwork }));
    client.end(encodeFrame(FRAME.runWait));
  }

  private async migrate(record: WaitingRecord, node: string, nodeOptions: NodeLocalResources): Promise<void> {
    // The program has not started yet, so it cannot be in the middle of anything.
    const options = { ...nodeOptions, force: true };
    const refusal = await this.migrations.migrateAs(record.actor, record.pid, node, 'krgrun', options);
    await this.lockAndNotify(record, refusal);
  }

  // Applies `--lock` only after the migration, because a locked process cannot migrate. An undefined `reason`
  // means success.
  private async lockAndNotify(record: WaitingRecord, reason: Refusal | undefined): Promise<void> {
    if (reason !== undefined || !record.locked || !isWaiting(record)) return this.notify(record, reason);
    const locked = await this.processes.changeCapabilities({
      pid: record.pid,
      changes: [{ set: 'lock', spec: 'on' }],
      actor: record.actor,
    });
    this.notify(record, refusalIn(locked));
  }

  private notify({ pid, outerPid, startTicks }: WaitingRecord, reason: Refusal | undefined): void {
    // Remove the record first, because a repeated signal after an agent restart would hit the program itself.
    this.waitingStore.remove(pid);
    if (!isWaiting({ outerPid, startTicks })) return;
    if (reason !== undefined) {
      if (this.reasons.size >= MAX_STORED_REASONS) this.reasons.clear();
      this.reasons.set(pid, reason);
    }
    try {
      // After a migration, this PID is the deputy (the relay left at home), which forwards the signal.
      process.kill(outerPid, reason === undefined ? MIGRATED_SIGNAL : NOT_MIGRATED_SIGNAL);
    } catch {
      // The process was killed in the meantime.
    }
  }
}

// Checks that the PID still belongs to krgrun or its deputy, because the signal would terminate any other
// program.
function isWaiting({ outerPid, startTicks }: Pick<WaitingRecord, 'outerPid' | 'startTicks'>): boolean {
  const program = readProcLink(outerPid, 'exe') ?? '';
  return (
    /\/(krgrun|krg-deputy)( \(deleted\))?$/.test(program) && readStat(outerPid)?.startTicks === startTicks
  );
}
