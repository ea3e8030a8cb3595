// Executes a migration that the scheduler has decided. The request goes to the process's home node like a
// user's `migrate` request, and the outcome is reported back to the scheduler.
import { homeOf, type MigrateReply, type MigrateRequest__Output, type Refusal } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { MigrateDecision } from '../../../scheduler/state/decisions';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { Balancer } from './balancer';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import { refusalIn, toRefusalMessage } from '../../cluster/rpc/peer-client';

/** The services that perform a migration and receive its outcome. */
export interface MigrationExecutorDeps {
  readonly context: Pick<ClusterContext, 'failpoints' | 'log' | 'peers'>;
  readonly balancer: Pick<Balancer, 'onMigrationFinished' | 'reservations'>;
  readonly requests: { migrate(request: MigrateRequest__Output): Promise<MigrateReply> };
  /** Receives the downtime of each successful migration. */
  readonly recordDowntime: (downtimeMs: number) => void;
  /** Returns why the scheduler must not migrate a process now. */
  readonly whyDeferred?: (pid: number) => Refusal | undefined;
}

export async function executeMigrationDecision(
  { context, balancer, requests, recordDowntime, whyDeferred }: MigrationExecutorDeps,
  { pid, target, limitRunnable, forFiles = false }: MigrateDecision,
): Promise<void> {
  const deferral = whyDeferred?.(pid);
  await context.failpoints.trigger('migration-chosen');
  const reply: MigrateReply =
    deferral !== undefined
      ? { refusal: toRefusalMessage(deferral) }
      : await requests.migrate({
          pid,
          target: String(target),
          reason: 'balancing',
          automatic: true,
          needsPermission: true,
          force: false,
          limitRunnable,
          mode: '',
          awaitMemory: false,
          nodeFiles: false,
          nodeNetwork: false,
          ioBound: forFiles,
          actor: SYSTEM_ACTOR,
        });
  const refusal = refusalIn(reply);
  if (refusal === undefined) recordDowntime(Number(reply.downtimeMs ?? 0));
  balancer.onMigrationFinished({
    kind: 'migration-finished',
    pid,
    target,
    ok: refusal === undefined,
    refusalKind: refusal?.kind,
    targetRunnable: runnableOf(refusal),
  });
  if (refusal === undefined) return;
  balancer.reservations.rejections.store(pid, {
    node: context.peers.name(target),
    reason: formatRefusal(refusal),
    timeMs: Date.now(),
    wasAttempted: true,
  });
  context.log.warn({ pid, home: homeOf(pid), reason: formatRefusal(refusal) }, 'automatic migration refused');
}

function runnableOf(refusal: Refusal | undefined): number | undefined {
  return refusal?.facts?.runnable === undefined ? undefined : Number(refusal.facts.runnable);
}
