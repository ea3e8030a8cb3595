// The schema and parser of krg.toml, the configuration file of the agent (krg's daemon on each node).
// Converts TOML text to a validated `Config`, or to a refusal: an expected error with a code and a message.
// Does no I/O. The defaults are in defaults.ts, and docs/reference/configuration.md describes every key.
import * as v from 'valibot';
import { ok, refusal, refuse, refused, type Refusal, type Refused, type Result } from '../../../proto/errors';
import { REQUESTED_MODES } from '../../../proto/migration-mode';
import { LABEL_PATTERN, MAX_GPUS, MAX_LABELS } from '../../../proto/node-resources';
import { MAX_NODE, MIN_NODE } from '../../../proto/pid';
import { POLICY_NAMES } from '../../../scheduler/config/config';
import { OWNER_POLICIES } from '../../../scheduler/rules/owner';
import { parseDuration } from '../../../cli/format/time';
import { accountListSchema } from './account-list';
import { defaults } from './defaults';
import { escapeWildcards, hiddenPathSchema } from './hidden-paths';
import { keyLines, lineOf } from './key-lines';
import { suggestKey } from './suggest-key';
import { type UserEnvironment, userRunDirectory, userDirectory } from '../../../proto/user-directory';
import { CONFIG_FORMAT } from '../daemon/formats';
import { currentKey, upgradeTable, whyRemoved, type Table } from './former-keys';
import { parse, stringify, TomlError } from './toml';

const text = (expected: string): v.GenericSchema<string> =>
  v.pipe(v.string(expected), v.regex(/^[^\s\0]+$/, expected));
const path = v.pipe(v.string('an absolute path'), v.regex(/^\/[^\0]*$/, 'an absolute path'));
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
// A name must not consist of digits only, because the command-line tools treat a number as a node ID.
const nodeName = v.pipe(text('a name without spaces'), v.regex(/[^\d]/, 'a name that is not only digits'));
const address = text('a host name or an IP address');
const port = v.optional(integerBetween(1, 65535), defaults.node.port);
const positiveNumber = v.pipe(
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

const urlOrEmpty = v.pipe(
  v.string('an http or https URL'),
  v.check((url) => url === '' || (/^https?:\/\//.test(url) && URL.canParse(url)), 'an http or https URL'),
);

const LABEL = 'a label of at most 32 letters, digits, dots, hyphens and underscores';
const labels = v.pipe(
  v.array(v.pipe(v.string(LABEL), v.regex(LABEL_PATTERN, LABEL)), 'a list of labels'),
  v.maxLength(MAX_LABELS, `a list of at most ${MAX_LABELS} labels`),
);
// A sandbox has /dev/pts and /dev/shm already.
const DEVICE_PATTERN = /^\/dev\/(?!pts\/|shm\/)([\w-]+\/)?\w[\w.-]*$/;
const GPUS = `"auto" or a list of at most ${MAX_GPUS} devices, such as ["/dev/nvidia0"]`;
const gpus = v.union(
  [
    v.literal('auto'),
    v.pipe(v.array(v.pipe(v.string(GPUS), v.regex(DEVICE_PATTERN, GPUS))), v.maxLength(MAX_GPUS, GPUS)),
  ],
  GPUS,
);

const configSchema = v.strictObject({
  node: v.strictObject({ id: nodeId, name: nodeName, address, port }),
  // authority_key is the private key of the cluster's certificate authority. Only the node that acts as the
  // authority has this key.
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
  // The users who may use krg on this node, and whose processes this node accepts.
  access: v.optional(
    v.strictObject({
      users: v.optional(accountListSchema, [...defaults.access.users]),
      // If absent, `users` applies to the guests too.
      guests: v.optional(accountListSchema),
      mapped_users: v.optional(accountListSchema, [...defaults.access.mapped_users]),
    }),
    {},
  ),
  criu: v.optional(
    v.strictObject({
      command: v.optional(path, defaults.criu.command),
      allow_untested: v.optional(v.boolean('true or false'), defaults.criu.allow_untested),
    }),
    {},
  ),
  balance: v.optional(
    v.strictObject({
      enabled: v.optional(v.boolean('true or false'), defaults.balance.enabled),
      // Automatic migration starts only after this many nodes have been seen at least once.
      nbmin: v.optional(integerBetween(1, MAX_NODE), defaults.balance.nbmin),
      // Below 50 ms, the agent would mostly measure its own CPU use. Above an hour, no useful balancing
      // happens.
      interval_ms: v.optional(integerBetween(50, 3_600_000), defaults.balance.interval_ms),
      policy: v.optional(
        v.picklist(POLICY_NAMES, '"balance", "mosix", "round-robin" or "none"'),
        defaults.balance.policy,
      ),
      // The relative CPU speed of this node. If absent, the speed is measured once
      // (agent/scheduling/balancing/cpu-benchmark.ts).
      speed: v.optional(positiveNumber),
      // For a rootless agent that shares its machine with other agents: the number of CPUs that the agent
      // offers. The agent's load then counts only its own tasks.
      cpus: v.optional(integerBetween(1, 4096)),
      // Whether a person works at this machine. "auto" detects recent terminal input or a desktop session.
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
      fair_share_half_life_s: v.optional(
        integerBetween(1, 31_536_000),
        defaults.balance.fair_share_half_life_s,
      ),
      max_guests: v.optional(integerBetween(0, 65_536), defaults.balance.max_guests),
      start_at_home: v.optional(v.array(v.string('a program name'), 'a list of program names'), [
        ...defaults.balance.start_at_home,
      ]),
    }),
    {},
  ),
  // The priority of the machine's owner over the guests. scheduler/rules/owner.ts explains the policies.
  workstation: v.optional(
    v.strictObject({
      owner_policy: v.optional(
        v.picklist(OWNER_POLICIES, '"share", "yield" or "leave"'),
        defaults.workstation.owner_policy,
      ),
      owners: v.optional(accountListSchema, [...defaults.workstation.owners]),
      guest_memory_percent: v.optional(integerBetween(1, 100), defaults.workstation.guest_memory_percent),
      idle_time_s: v.optional(integerBetween(1, 604_800), defaults.workstation.idle_time_s),
      busy_cpus: v.optional(positiveNumber, defaults.workstation.busy_cpus),
    }),
    {},
  ),
  // What jobs can request with `krgrun --label` and `krgrun --gpus`.
  resources: v.optional(
    v.strictObject({
      labels: v.optional(labels, [...defaults.resources.labels]),
      gpus: v.optional(gpus, defaults.resources.gpus),
      gpu_library_dirs: v.optional(v.array(path, 'a list of paths'), [
        ...defaults.resources.gpu_library_dirs,
      ]),
    }),
    {},
  ),
  limits: v.optional(
    v.strictObject({
      // Seconds without contact. After remote_timeout_s, a remote node that runs processes of this node is
      // declared dead. After home_timeout_s without contact with its home node, a guest on this node is
      // frozen.
      remote_timeout_s: v.optional(integerBetween(1, 86_400), defaults.limits.remote_timeout_s),
      home_timeout_s: v.optional(integerBetween(1, 86_400), defaults.limits.home_timeout_s),
      // Replaces remote_timeout_s, if larger, for the processes that cannot restart from a checkpoint. Their
      // remote node kills them after a day.
      partition_timeout_s: v.optional(integerBetween(1, 86_400), defaults.limits.partition_timeout_s),
      // The share of this node's memory that incoming migrations may use together. A single migration is
      // exempt from the limit.
      incoming_memory_percent: v.optional(integerBetween(1, 100), defaults.limits.incoming_memory_percent),
      // The share of the disk that holds paths.lib which the checkpoints of one user may fill. Root is
      // exempt.
      checkpoint_disk_percent: v.optional(integerBetween(0, 100), defaults.limits.checkpoint_disk_percent),
    }),
    {},
  ),
  // Fault tolerance: programs that are checkpointed periodically and restarted after a failure.
  survive: v.optional(
    v.strictObject({
      after: v.optional(durationOr('never'), defaults.survive.after),
      interval: v.optional(durationOr('auto'), defaults.survive.interval),
    }),
    {},
  ),
  // Draining before the machine shuts down or its provider evicts it.
  drain: v.optional(
    v.strictObject({
      shutdown_deadline_s: v.optional(integerBetween(1, 900), defaults.drain.shutdown_deadline_s),
      notice_url: v.optional(urlOrEmpty, defaults.drain.notice_url),
      notice_command: v.optional(
        v.pipe(v.string('a shell command'), v.excludes('\0', 'a shell command')),
        defaults.drain.notice_command,
      ),
      notice_interval_s: v.optional(integerBetween(1, 3600), defaults.drain.notice_interval_s),
      notice_deadline_s: v.optional(integerBetween(1, 3600), defaults.drain.notice_deadline_s),
    }),
    {},
  ),
  // Whether `krgadm discover` can find the cluster while machines may join. Applies only to the cluster's
  // first node.
  join: v.optional(
    v.strictObject({ announce: v.optional(v.boolean('true or false'), defaults.join.announce) }),
    {},
  ),
  // The access that processes have to this node's files and network after migrating to another node.
  sandbox: v.optional(
    v.strictObject({
      allow_root: v.optional(v.boolean('true or false'), defaults.sandbox.allow_root),
      network: v.optional(v.boolean('true or false'), defaults.sandbox.network),
      hidden: v.optional(v.array(hiddenPathSchema, 'a list of paths'), [...defaults.sandbox.hidden]),
      cache_ttl_s: v.optional(integerBetween(0, 86_400), defaults.sandbox.cache_ttl_s),
    }),
    {},
  ),
  // The Prometheus endpoint. The endpoint is disabled if this table is absent.
  metrics: v.optional(
    v.strictObject({
      address: v.optional(address, defaults.metrics.address),
      port: v.optional(integerBetween(1, 65535), defaults.metrics.port),
    }),
  ),
  // How a migration transfers memory. agent/migration/policy/transfer-mode.ts explains each setting.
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
 * Parses and validates the text of a krg.toml, and fills in the defaults. `fileName` is used only in error
 * messages. A file without the key `format` may use the keys of format 1.
 *
 * @returns the configuration, or a refusal for the first problem found. The message names the file and, where
 * known, the line and the key.
 */
export function parseConfig(toml: string, fileName: string): Result<Config> {
  const table = parseToml(toml, fileName);
  if (!table.ok) return table;
  const locate = (key: string): string => locationOf(fileName, toml, key);
  const current = toCurrentFormat(table.value, fileName, locate);
  if (!current.ok) return current;
  const checked = v.safeParse(configSchema, current.value);
  if (!checked.success) {
    // A misspelled required key is also missing. The unknown key is reported, because it has a line.
    const issue = checked.issues.find(({ expected }) => expected === 'never') ?? checked.issues[0];
    return refused(describeIssue(issue, locate));
  }
  const conflict = findPeerConflict(checked.output, locate);
  return conflict === undefined ? ok(checked.output) : refused(conflict);
}

function toCurrentFormat(
  { format, ...table }: Table,
  fileName: string,
  locate: (key: string) => string,
): Result<Table> {
  if (format === undefined) return ok(upgradeTable(table).table);
  if (format === CONFIG_FORMAT) return ok(table);
  if (typeof format === 'number' && format > CONFIG_FORMAT)
    return refuse('format-too-new', { subject: fileName, format, newest: CONFIG_FORMAT });
  return refuse('config-invalid-value', {
    location: locate('format'),
    key: 'format',
    value: formatValue(format),
    expected: String(CONFIG_FORMAT),
  });
}

/** Like `keyLines`, but also finds a key that the file has under its former name. */
export function currentKeyLines(toml: string): ReadonlyMap<string, number> {
  const lines = [...keyLines(toml)];
  return new Map([...lines.map(([key, line]) => [currentKey(key), line] as const), ...lines]);
}

// The location includes the line of the key. For a missing key, the line is that of the enclosing table.
function locationOf(fileName: string, toml: string, key: string): string {
  const line = lineOf(key, currentKeyLines(toml));
  return line === undefined ? fileName : `${fileName}: line ${line}`;
}

/** Serializes a configuration as TOML that `parseConfig` reads back to the same value. */
export function renderConfig(config: Config): string {
  const sandbox = { ...config.sandbox, hidden: config.sandbox.hidden.map(escapeWildcards) };
  return `${stringify({ format: CONFIG_FORMAT, ...config, sandbox }).trimEnd()}\n`;
}

function parseToml(toml: string, fileName: string): Result<Table> {
  try {
    return ok(parse(toml));
  } catch (error) {
    // Any error other than a syntax error indicates a bug in the parser, not a problem with the file.
    if (!(error instanceof TomlError)) throw error;
    return syntaxError(error, fileName);
  }
}

// Uses only the first line of the parser's message. The remaining lines are a source excerpt, which does not
// fit in a one-line error.
function syntaxError(error: InstanceType<typeof TomlError>, fileName: string): Refused {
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

// valibot's strict_object issue covers three cases: an unknown key, a missing key, and a value that is not a
// table.
function describeTableIssue(issue: v.BaseIssue<unknown>, key: string, location: string): Refusal {
  if (issue.expected === 'never') {
    const reason = whyRemoved(key);
    if (reason !== undefined) return refusal('config-removed-key', { location, key, reason });
    const replacement = currentKey(key);
    if (replacement !== key) return refusal('config-renamed-key', { location, key, replacement });
    const suggestion = suggestKey(key, keysOf(configSchema));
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

interface SchemaTree {
  readonly type: string;
  readonly entries?: Readonly<Record<string, SchemaTree>>;
  readonly wrapped?: SchemaTree;
  readonly item?: SchemaTree;
}

// Lists the dotted names of all tables and keys. The keys of [[peers]] have no index.
function keysOf({ entries = {}, wrapped, item }: SchemaTree): string[] {
  const inner = wrapped ?? item;
  if (inner !== undefined) return keysOf(inner);
  return Object.entries(entries).flatMap(([name, schema]) => [
    name,
    ...keysOf(schema).map((key) => `${name}.${key}`),
  ]);
}

function formatValue(input: unknown): string {
  if (input === undefined) return 'missing';
  const formatted =
    typeof input === 'bigint' || input instanceof Date ? String(input) : JSON.stringify(input);
  return formatted.length > 60 ? `${formatted.slice(0, 60)}...` : formatted;
}

// Checks a constraint that spans several keys: node IDs and node names must be unique within the cluster.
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

/**
 * Adapts a configuration for the rootless agent (`krgd --user`). Each path that still has its system-wide
 * default is replaced by a directory of the user.
 */
export function withUserPaths(config: Config, environment: UserEnvironment): Config {
  const run = config.paths.run === defaults.paths.run ? userRunDirectory(environment) : config.paths.run;
  const state = config.paths.state === defaults.paths.state ? `${run}/state` : config.paths.state;
  const lib = config.paths.lib === defaults.paths.lib ? userDirectory(environment) : config.paths.lib;
  return { ...config, paths: { run, state, lib } };
}
