// What differs between two configurations, and which of it can be put in force while the agent runs. Pure.
import type { Config } from './config';

/** One value, by its key as sentences write it: `node.id`, `peers[1].name`. */
export type FlatConfig = ReadonlyMap<string, unknown>;

/**
 * Read anew each time they are needed, or put in force by what live-config.ts does. All others are built into
 * something when the agent starts.
 */
const RELOADABLE_KEYS =
  /^(balance\.(enabled|policy|speed|interactive_factor|max_guests)|limits\..*|migration\..*|join\..*|survive\..*|sandbox\..*)$/;

export interface ConfigChange {
  readonly key: string;
  /** undefined: not said. */
  readonly before: unknown;
  readonly after: unknown;
  readonly isReloadable: boolean;
}

/** Every value of a configuration; a list of texts is one. */
export function flatten(value: unknown, key = ''): FlatConfig {
  const isStringList =
    Array.isArray(value) && value.every((item) => typeof item === 'string') && value.length > 0;
  if (typeof value !== 'object' || value === null || isStringList) return new Map([[key, value]]);
  const nested = Object.entries(value).map(([name, inner]) =>
    flatten(inner, Array.isArray(value) ? `${key}[${name}]` : key === '' ? name : `${key}.${name}`),
  );
  return new Map(nested.flatMap((map) => [...map]));
}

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

/** Puts the live ones of the changes into the configuration in force, which everybody reads. */
export function applyReloadable(config: Config, changes: readonly ConfigChange[]): void {
  for (const { key, after, isReloadable } of changes) {
    const [table = '', name = ''] = key.split('.');
    if (!isReloadable) continue;
    const values = (config as unknown as Record<string, Record<string, unknown>>)[table] ?? {};
    if (after === undefined) delete values[name];
    else values[name] = after;
  }
}

/** A sentence for the log about what was changed. */
export function describeChange({ key, before, after, isReloadable }: ConfigChange): string {
  const summary = `${key} changed from ${formatValue(before)} to ${formatValue(after)}`;
  return isReloadable ? summary : `${summary} (takes effect after krgd restarts)`;
}

function formatValue(value: unknown): string {
  return value === undefined ? 'unset' : JSON.stringify(value);
}
