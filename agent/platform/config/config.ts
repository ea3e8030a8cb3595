// What krg.toml may say: text in, values or one sentence out. Reads no file.
import type * as Toml from 'smol-toml' with { 'resolution-mode': 'import' };
import * as v from 'valibot';
import { ok, refusal, refuse, refused, type Refusal, type Refused, type Result } from '../../../proto/errors';
import { REQUESTED_MODES } from '../../../proto/migration-mode';
import { MAX_NODE, MIN_NODE } from '../../../proto/pid';
import { POLICY_NAMES } from '../../../scheduler/config/config';
import { parseDuration } from '../../../cli/format/time';
import { defaultReason, defaults } from './defaults';
import { keyLines, lineOf } from './key-lines';
import { type UserEnvironment, userRunDirectory, userDirectory } from '../../../proto/user-directory';
// The package ships CommonJS too, but its types say ESM only, so that TypeScript refuses a plain import.
// oxlint-disable-next-line typescript/no-require-imports
const { parse, stringify, TomlError } = require('smol-toml') as typeof Toml;

const text = (expected: string): v.GenericSchema<string> =>
  v.pipe(v.string(expected), v.regex(/^[^\s\0]+$/, expected));
const path = v.pipe(v.string('an absolute path'), v.regex(/^\/[^\0]*$/, 'an absolute path'));
const hiddenPath = v.pipe(
  v.string('an absolute path or a path that starts with ~/'),
  v.regex(/^~?\/[^\0]+$/, 'an absolute path or a path that starts with ~/'),
);
const integerBetween = (low: number, high: number): v.GenericSchema<number> => {
  const expected = `an integer from ${low} to ${high}`;
  return v.pipe(
    v.number(expected),
    v.integer(expected),
    v.minValue(low, expected),
    v.maxValue(high, expected),
  );
};
const nodeId = integerBetween(MIN_NODE, MAX_NODE);
// No digits only: on a command line a number is always an id.
const nodeName = v.pipe(text('a name without spaces'), v.regex(/[^\d]/, 'a name that is not only digits'));
const address = text('a host name or an IP address');
const port = v.optional(integerBetween(1, 65535), defaults.node.port);
const speed = v.pipe(
  v.number('a number above 0'),
  v.finite('a number above 0'),
  v.gtValue(0, 'a number above 0'),
);

const durationOr = (keyword: string): v.GenericSchema<string> => {
  const expected = `"${keyword}" or a duration such as "30min"`;
  return v.pipe(
    v.string(expected),
    v.check((text) => text === keyword || parseDuration(text) !== undefined, expected),
  );
};

const configSchema = v.strictObject({
  node: v.strictObject({ id: nodeId, name: nodeName, address, port }),
  // authority_key: on the node that has the cluster's authority, its key.
  tls: v.strictObject({ ca: path, cert: path, key: path, authority_key: v.optional(path) }),
  peers: v.optional(
    v.array(v.strictObject({ id: nodeId, name: nodeName, address, port }), 'an array of tables, [[peers]]'),
    [],
  ),
  paths: v.optional(
    v.strictObject({
      run: v.optional(path, defaults.paths.run),
      state: v.optional(path, defaults.paths.state),
      lib: v.optional(path, defaults.paths.lib),
    }),
    {},
  ),
  criu: v.optional(v.strictObject({ command: v.optional(path, defaults.criu.command) }), {}),
  balance: v.optional(
    v.strictObject({
      enabled: v.optional(v.boolean('true or false'), defaults.balance.enabled),
      // So many nodes must have been seen once before processes move by themselves.
      nbmin: v.optional(integerBetween(1, MAX_NODE), defaults.balance.nbmin),
      // Below 50 ms the agent would mostly measure itself; above an hour nothing is balanced.
      interval_ms: v.optional(integerBetween(50, 3_600_000), defaults.balance.interval_ms),
      policy: v.optional(
        v.picklist(POLICY_NAMES, '"balance", "mosix", "round-robin" or "none"'),
        defaults.balance.policy,
      ),
      // None: measured once (agent/scheduling/balancing/cpu-benchmark.ts).
      speed: v.optional(speed),
      // Whether somebody sits at this node; auto: a terminal was typed on a short while ago.
      interactive: v.optional(
        v.picklist(['auto', 'yes', 'no'], '"auto", "yes" or "no"'),
        defaults.balance.interactive,
      ),
      interactive_factor: v.optional(
        v.pipe(
          v.number('a number from 1 to 100'),
          v.minValue(1, 'a number from 1 to 100'),
          v.maxValue(100, 'a number from 1 to 100'),
        ),
        defaults.balance.interactive_factor,
      ),
      max_guests: v.optional(integerBetween(0, 65_536), defaults.balance.max_guests),
    }),
    {},
  ),
  limits: v.optional(
    v.strictObject({
      // Seconds without a word after which the node a unit runs on, or the home of a body, is taken for dead.
      remote_timeout_s: v.optional(integerBetween(1, 86_400), defaults.limits.remote_timeout_s),
      home_timeout_s: v.optional(integerBetween(1, 86_400), defaults.limits.home_timeout_s),
      // Of the node's memory, what may be on its way to it at once; one program alone may always come.
      incoming_memory_percent: v.optional(integerBetween(1, 100), defaults.limits.incoming_memory_percent),
      // Of the disk with paths.lib, for each user but root.
      checkpoint_disk_percent: v.optional(integerBetween(0, 100), defaults.limits.checkpoint_disk_percent),
    }),
    {},
  ),
  // Programs that are saved while they run, and begun again.
  survive: v.optional(
    v.strictObject({
      after: v.optional(durationOr('never'), defaults.survive.after),
      interval: v.optional(durationOr('auto'), defaults.survive.interval),
    }),
    {},
  ),
  // Whether `krgadm discover` finds the cluster while machines may join it; of the first node.
  join: v.optional(
    v.strictObject({ announce: v.optional(v.boolean('true or false'), defaults.join.announce) }),
    {},
  ),
  // What programs that run elsewhere see of the files here.
  sandbox: v.optional(
    v.strictObject({
      allow_root: v.optional(v.boolean('true or false'), defaults.sandbox.allow_root),
      network: v.optional(v.boolean('true or false'), defaults.sandbox.network),
      hidden: v.optional(v.array(hiddenPath, 'a list of paths'), [...defaults.sandbox.hidden]),
      cache_ttl_s: v.optional(integerBetween(0, 86_400), defaults.sandbox.cache_ttl_s),
    }),
    {},
  ),
  // Where Prometheus asks; without this table nobody can.
  metrics: v.optional(
    v.strictObject({
      address: v.optional(address, defaults.metrics.address),
      port: v.optional(integerBetween(1, 65535), defaults.metrics.port),
    }),
  ),
  // How memory travels; agent/migration/policy/transfer-mode.ts says what each figure does.
  migration: v.optional(
    v.strictObject({
      mode: v.optional(
        v.picklist(REQUESTED_MODES, '"auto", "copy", "postcopy" or "precopy"'),
        defaults.migration.mode,
      ),
      postcopy: v.optional(v.picklist(['auto', 'never'], '"auto" or "never"'), defaults.migration.postcopy),
      postcopy_min_mib: v.optional(integerBetween(0, 1 << 30), defaults.migration.postcopy_min_mib),
      copy_within_ms: v.optional(integerBetween(0, 3_600_000), defaults.migration.copy_within_ms),
    }),
    {},
  ),
});

export type Config = v.InferOutput<typeof configSchema>;

/**
 * Reads a configuration. `fileName` only appears in sentences. Refuses with `bad-input` and one sentence
 * naming the file, the key (the line for a syntax error) and what is wanted.
 */
export function parseConfig(toml: string, fileName: string): Result<Config> {
  const table = parseToml(toml, fileName);
  if (!table.ok) return table;
  const locate = (key: string): string => locationOf(fileName, toml, key);
  const checked = v.safeParse(configSchema, table.value, { abortEarly: true });
  if (!checked.success) return refused(describeIssue(checked.issues[0], locate));
  const conflict = findPeerConflict(checked.output, locate);
  return conflict === undefined ? ok(checked.output) : refused(conflict);
}

// With the line of the key, or of the table that it is missing from.
function locationOf(fileName: string, toml: string, key: string): string {
  const line = lineOf(key, keyLines(toml));
  return line === undefined ? fileName : `${fileName}: line ${line}`;
}

/** Writes a configuration as TOML that `parseConfig` reads back to the same value. */
export function renderConfig(config: Config): string {
  return `${stringify(config).trimEnd()}\n`;
}

function parseToml(toml: string, fileName: string): Result<unknown> {
  try {
    return ok(parse(toml));
  } catch (error) {
    // Anything else than a syntax error would be a fault of the parser, not of the file.
    if (!(error instanceof TomlError)) throw error;
    return syntaxError(error, fileName);
  }
}

// The message's first line says what is wrong; the rest draws the place, which a sentence cannot.
function syntaxError(error: Toml.TomlError, fileName: string): Refused {
  const reason = (error.message.split('\n')[0] ?? '').replace(/^Invalid TOML document: /, '');
  return refuse('config-syntax-error', {
    file: fileName,
    line: error.line,
    column: error.column,
    error: reason,
  });
}

function describeIssue(issue: v.BaseIssue<unknown>, locate: (key: string) => string): Refusal {
  const key = keyOf(issue);
  const location = locate(key);
  if (issue.kind === 'schema' && issue.type === 'strict_object')
    return describeTableIssue(issue, key, location);
  return refusal('config-invalid-value', {
    location,
    key,
    value: formatValue(issue.input),
    expected: issue.message,
  });
}

function keyOf(issue: v.BaseIssue<unknown>): string {
  return (v.getDotPath(issue) ?? '').replace(/\.(\d+)/g, '[$1]');
}

// A strict object complains about a missing key, about an unknown one, and about not being a table.
function describeTableIssue(issue: v.BaseIssue<unknown>, key: string, location: string): Refusal {
  if (issue.expected === 'never') {
    const suggestion = suggestKey(key);
    return suggestion === undefined
      ? refusal('config-unknown-key', { location, key })
      : refusal('config-misspelled-key', { location, key, suggestion });
  }
  if (issue.input === undefined) return refusal('config-missing-key', { location, key });
  return refusal('config-invalid-value', {
    location,
    key,
    value: formatValue(issue.input),
    expected: `a table, [${key}]`,
  });
}

// For those who write keys as other programs have them, and balance.interval_ms as it was called once.
function suggestKey(key: string): string | undefined {
  const snakeCase = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`).replace(/-/g, '_');
  return snakeCase === key || defaultReason(snakeCase) === undefined ? undefined : snakeCase;
}

function formatValue(input: unknown): string {
  if (input === undefined) return 'missing';
  const formatted =
    typeof input === 'bigint' || input instanceof Date ? String(input) : JSON.stringify(input);
  return formatted.length > 60 ? `${formatted.slice(0, 60)}...` : formatted;
}

// What no single key shows: ids and names must tell all nodes of the cluster apart.
function findPeerConflict(config: Config, locate: (key: string) => string): Refusal | undefined {
  const seen = [config.node];
  for (const [index, peer] of config.peers.entries()) {
    const at = (field: string): { location: string; key: string } => {
      const key = `peers[${index}].${field}`;
      return { location: locate(key), key };
    };
    if (peer.id === config.node.id) return refusal('config-peer-is-self', { ...at('id'), id: peer.id });
    if (seen.some((other) => other.id === peer.id))
      return refusal('config-duplicate-peer', { ...at('id'), value: String(peer.id) });
    if (seen.some((other) => other.name === peer.name))
      return refusal('config-duplicate-peer', { ...at('name'), value: formatValue(peer.name) });
    seen.push(peer);
  }
  return undefined;
}

// The configuration of an agent without root (krgd --user): its directories are its user's. Pure.

/** The configuration with the user's own places where it names none. */
export function withUserPaths(config: Config, environment: UserEnvironment): Config {
  const run = config.paths.run === defaults.paths.run ? userRunDirectory(environment) : config.paths.run;
  const state = config.paths.state === defaults.paths.state ? `${run}/state` : config.paths.state;
  const lib = config.paths.lib === defaults.paths.lib ? userDirectory(environment) : config.paths.lib;
  return { ...config, paths: { run, state, lib } };
}
