// The modes in which a migration can transfer memory, under the names used in commands, configuration and
// messages. agent/migration/policy/transfer-mode.ts chooses the mode.
import { ok, refuse, type Result } from './errors';

/**
 * - `copy`: the processes stay frozen until all memory has been transferred.
 * - `postcopy`: the processes resume on the target immediately, and the memory is transferred afterwards.
 * - `precopy`: the memory is sent in repeated rounds while the processes run, and only the last changes are
 *   sent while they are frozen.
 */
export const MIGRATION_MODES = ['copy', 'postcopy', 'precopy'] as const;

export type MigrationMode = (typeof MIGRATION_MODES)[number];

/** The modes that a user may request. `auto` leaves the choice to krg. */
export const REQUESTED_MODES = ['auto', ...MIGRATION_MODES] as const;

export type RequestedMode = (typeof REQUESTED_MODES)[number];

/**
 * Parses a mode from a command line or message. An empty string means `auto`. An unknown name yields an
 * `invalid-migration-mode` refusal.
 */
export function parseRequestedMode(text: string): Result<RequestedMode> {
  const match = REQUESTED_MODES.find((mode) => mode === (text === '' ? 'auto' : text));
  return match === undefined ? refuse('invalid-migration-mode', { value: text }) : ok(match);
}
