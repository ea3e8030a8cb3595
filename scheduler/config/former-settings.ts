// The former names of scheduler settings and modes. The upgrade renames the stored ones (agent/upgrade/stores.ts), and
// a command that uses one fails with a message that names the replacement.
import type { AutomaticMode } from '../../proto/automatic-modes';

const FORMER_SETTINGS: ReadonlyMap<string, string> = new Map([
  ['fresh-for-ms', 'max-report-age-ms'],
  ['forget-moves-ms', 'max-residency-ms'],
  ['least-free-share', 'min-free-share'],
  ['least-free-bytes', 'min-free-bytes'],
  ['most-pressure', 'max-memory-pressure'],
  ['person-factor', 'interactive-factor'],
  ['move-tries', 'migration-attempts'],
  ['birth-tries', 'placement-attempts'],
  ['pull-every-ms', 'pull-interval-ms'],
  ['longest-pull-ms', 'max-pull-interval-ms'],
  ['first-backoff-ms', 'initial-backoff-ms'],
  ['longest-backoff-ms', 'max-backoff-ms'],
]);

export const FORMER_MODES: ReadonlyMap<string, AutomaticMode> = new Map([['asked', 'opt-in']]);

/** Returns the replacement of a former setting such as `move-tries`, or undefined for any other name. */
export function currentSettingName(name: string): string | undefined {
  return FORMER_SETTINGS.get(name);
}
