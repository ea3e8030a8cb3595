// The table of all refusals, assembled from one file per subject. proto/errors.ts builds refusals from the
// table, and `npm run docs:refusals` generates docs/reference/refusal-codes.md from it.
import { AUTHORIZATION_REFUSALS } from './authorization';
import { CHECKPOINT_REFUSALS } from './checkpoint';
import { CLUSTER_REFUSALS } from './cluster';
import { GPUS_LABELS_REFUSALS } from './gpus-labels';
import { MEMBERSHIP_REFUSALS } from './membership';
import { MIGRATION_REFUSALS } from './migration';
import { PROCESS_STATE_REFUSALS } from './process-state';
import { REMOTE_EXEC_REFUSALS } from './remote-exec';
import { SCHEDULING_REFUSALS } from './scheduling';
import { TASKS_REFUSALS } from './tasks';
import { UPGRADE_REFUSALS } from './upgrade';
import { USAGE_REFUSALS } from './usage';
import { WEB_LAB_REFUSALS } from './web-lab';
import type { RefusalDefinitions, WithDeclaredAdvice } from './definition';

/** The parts of the table, by their heading in the documentation. */
export const REFUSALS_BY_SUBJECT: Readonly<Record<string, RefusalDefinitions>> = {
  'Process state': PROCESS_STATE_REFUSALS,
  'Target node and migration': MIGRATION_REFUSALS,
  'Remote exec': REMOTE_EXEC_REFUSALS,
  'GPUs and labels': GPUS_LABELS_REFUSALS,
  'Scheduling and draining': SCHEDULING_REFUSALS,
  'Checkpoints and jobs': CHECKPOINT_REFUSALS,
  Tasks: TASKS_REFUSALS,
  'Membership, cluster and network boot': CLUSTER_REFUSALS,
  'Addresses and the certificate authority': MEMBERSHIP_REFUSALS,
  Authorization: AUTHORIZATION_REFUSALS,
  'Usage and configuration': USAGE_REFUSALS,
  Upgrades: UPGRADE_REFUSALS,
  'Web interface and lab': WEB_LAB_REFUSALS,
};

/** Every refusal by its code. Codes are a public interface: never rename or reuse one. */
export const REFUSALS = checkAdviceKeys({
  ...PROCESS_STATE_REFUSALS,
  ...MIGRATION_REFUSALS,
  ...REMOTE_EXEC_REFUSALS,
  ...GPUS_LABELS_REFUSALS,
  ...SCHEDULING_REFUSALS,
  ...CHECKPOINT_REFUSALS,
  ...TASKS_REFUSALS,
  ...CLUSTER_REFUSALS,
  ...MEMBERSHIP_REFUSALS,
  ...AUTHORIZATION_REFUSALS,
  ...USAGE_REFUSALS,
  ...UPGRADE_REFUSALS,
  ...WEB_LAB_REFUSALS,
});

/** Returns the table unchanged. Fails to compile if an `advice` reads a value that its `message` lacks. */
function checkAdviceKeys<Table>(table: Table & WithDeclaredAdvice<Table>): Table {
  return table;
}

export type RefusalCode = keyof typeof REFUSALS;

/** The argument list of a code's message: one object of values, or nothing. */
export type RefusalParameters<Code extends RefusalCode> = Parameters<(typeof REFUSALS)[Code]['message']>;
