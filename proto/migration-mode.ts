// The ways in which a unit's memory can travel, by the names that users, configurations and messages use.
// agent/migration/policy/transfer-mode.ts chooses among them.
import { ok, refuse, type Result } from './errors';

/**
 * - `copy`: the unit is held until all its memory is across
 * - `postcopy`: it runs on the target at once, and its memory follows
 * - `precopy`: its memory is sent while it still runs, again and again, and only what it wrote last while it
 * is held
 */
export const MIGRATION_MODES = ['copy', 'postcopy', 'precopy'] as const;

export type MigrationMode = (typeof MIGRATION_MODES)[number];

/** What a user may ask for; `auto` leaves the choice to krg. */
export const REQUESTED_MODES = ['auto', ...MIGRATION_MODES] as const;

export type RequestedMode = (typeof REQUESTED_MODES)[number];

/** The mode a user or a message names; nothing said means `auto`. Refuses any other word with `bad-input`. */
export function parseRequestedMode(text: string): Result<RequestedMode> {
  const match = REQUESTED_MODES.find((mode) => mode === (text === '' ? 'auto' : text));
  return match === undefined ? refuse('invalid-migration-mode', { value: text }) : ok(match);
}
