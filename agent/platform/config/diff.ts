// Compares two agent configurations and determines which changes can take effect without a restart of the
// agent. live-config.ts uses this module when it reloads krg.toml. Does no I/O.
import type { Config } from './config';

/** Configuration values indexed by dotted key, such as `node.id` or `peers[1].name`. */
export type FlatConfig = ReadonlyMap<string, unknown>;

/**
 * The keys that can change while the agent runs, because the agent reads them at each use or because
 * live-config.ts applies them. The agent reads all other keys only at startup.
 */
const RELOADABLE_KEYS =
  /^(balance\.(enabled|policy|speed|interactive_factor|fair_share_half_life_s|max_guests)|access\..*|resources\..*|limits\..*|migration\..*|join\..*|survive\..*|drain\..*|sandbox\..*|workstation\..*)$/;

export interface ConfigChange {
  readonly key: string;
  /** Undefined if the key was not set. */
  readonly before: unknown;
  readonly after: unknown;
  readonly isReloadable: boolean;
}

/** Flattens a nested configuration into dotted keys. A list of strings counts as a single value. */
export function flatten(value: unknown, key = ''): FlatConfig {
  // An empty list must stay a value, or a reload would delete its key. `peers` is a list of tables.
  const isStringList =
    Array.isArray(value) && key !== 'peers' && value.every((item) => typeof item === 'string');
  if (typeof value !== 'object' || value === null || isStringList) return new Map([[key, value]]);
  const nested = Object.entries(value).map(([name, inner]) =>
    flatten(inner, Array.isArray(value) ? `${key}[${name}]` : key === '' ? name : `${key}.${name}`),
  );
  return new Map(nested.flatMap((map) => [...map]));
}

/** Lists the keys whose values differ between the running configuration and a newly read configuration. */
export function changesBetween(running: Config, next: Config): ConfigChange[] {
  const [before, after] = [flatten(running), flatten(next)];
  const keys = [...new Set([...before.keys(), ...after.keys()])];
  return keys
    .filter((key) => formatValue(before.get(key)) !== formatValue(after.get(key)))
    .map((key) => ({
      key,
      before: before.get(key),
      after: after.get(key),
      isReloadable: RELOADABLE_KEYS.test(key),
    }));
}

/**
 * Applies the reloadable changes to `config` in place. The whole agent shares that object, so every reader
 * sees the new values.
 */
export function applyReloadable(config: Config, changes: readonly ConfigChange[]): void {
  for (const { key, after, isReloadable } of changes) {
    const [table = '', name = ''] = key.split('.');
    if (!isReloadable) continue;
    const values = (config as unknown as Record<string, Record<string, unknown>>)[table] ?? {};
    if (after === undefined) delete values[name];
    else values[name] = after;
  }
}

/** The values of these keys may contain access tokens. */
const SECRET_KEYS: ReadonlySet<string> = new Set(['drain.notice_url', 'drain.notice_command']);

/** Returns the value that every user may see. */
export function redact(key: string, value: unknown): unknown {
  return SECRET_KEYS.has(key) && value !== '' && value !== undefined ? '(hidden)' : value;
}

/** Describes a change in a log message, which every user can read. */
export function describeChange({ key, before, after, isReloadable }: ConfigChange): string {
  const summary = `${key} changed from ${formatValue(redact(key, before))} to ${formatValue(redact(key, after))}`;
  return isReloadable ? summary : `${summary} (takes effect after krgd restarts)`;
}

function formatValue(value: unknown): string {
  return value === undefined ? 'unset' : JSON.stringify(value);
}
