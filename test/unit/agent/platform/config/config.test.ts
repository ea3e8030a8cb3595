// Tests the agent's configuration parser: accepted values, defaults, and error messages.
import { parseConfig, renderConfig, type Config } from '../../../../../agent/platform/config/config';
import { defaults } from '../../../../../agent/platform/config/defaults';
import { type RefusalCode } from '../../../../../proto/errors';

const NODE = '[node]\nid = 1\nname = "n1"\naddress = "10.77.0.1"\n';
const TLS = '[tls]\nca = "/tls/ca.pem"\ncert = "/tls/cert.pem"\nkey = "/tls/key.pem"\n';
const PEER = '[[peers]]\nid = 2\nname = "n2"\naddress = "10.77.0.2"\n';

function parseOrThrow(toml: string): Config {
  const result = parseConfig(toml, 'krg.toml');
  if (!result.ok) throw new Error(result.error.message);
  return result.value;
}

function errorMessageOf(toml: string): string {
  const result = parseConfig(toml, 'krg.toml');
  if (result.ok) throw new Error('it was accepted');
  expect(result.error.kind).toBe('bad-input');
  return result.error.message;
}

test('uses defaults for omitted keys', () => {
  expect(parseOrThrow(NODE + TLS)).toEqual({
    access: { users: ['@krg'], mapped_users: [] },
    workstation: {
      owner_policy: 'share',
      owners: [],
      guest_memory_percent: 50,
      idle_time_s: 900,
      busy_cpus: 0.5,
    },
    resources: {
      labels: [],
      gpus: 'auto',
      gpu_library_dirs: expect.arrayContaining(['/usr/lib64']) as unknown,
    },
    node: { id: 1, name: 'n1', address: '10.77.0.1', port: 7700 },
    tls: { ca: '/tls/ca.pem', cert: '/tls/cert.pem', key: '/tls/key.pem' },
    peers: [],
    paths: { run: '/run/krg', state: '/run/krg/state', lib: '/var/lib/krg' },
    criu: { command: '/opt/krg/criu/criu', allow_untested: false },
    balance: {
      enabled: true,
      interval_ms: 250,
      policy: 'balance',
      interactive: 'auto',
      interactive_factor: 1.5,
      fair_share_half_life_s: 3600,
      max_guests: 65_536,
      nbmin: 1,
      start_at_home: [...defaults.balance.start_at_home],
    },
    limits: {
      remote_timeout_s: 60,
      home_timeout_s: 45,
      partition_timeout_s: 86_400,
      incoming_memory_percent: 50,
      checkpoint_disk_percent: 10,
    },
    migration: { mode: 'auto', postcopy: 'auto', postcopy_min_mib: 0, copy_within_ms: 20 },
    join: { announce: true },
    survive: { after: 'never', interval: 'auto' },
    drain: {
      shutdown_deadline_s: 60,
      notice_url: '',
      notice_command: '',
      notice_interval_s: 2,
      notice_deadline_s: 25,
    },
    sandbox: {
      allow_root: true,
      network: true,
      hidden: [...defaults.sandbox.hidden],
      cache_ttl_s: 60,
    },
  });
});

test('uses the given values', () => {
  const config = parseOrThrow(
    `${NODE}port = 1\n${TLS}${PEER}port = 2\n[paths]\nstate = "/s"\nlib = "/l"\n[criu]\ncommand = "/c"\n[balance]\nenabled = false\ninterval_ms = 100\nspeed = 0.5\npolicy = "mosix"\ninteractive = "no"\ninteractive_factor = 2\nmax_guests = 4\n[limits]\nremote_timeout_s = 5\n[sandbox]\nhidden = ["/a", "~/b"]\n[migration]\nmode = "copy"\npostcopy = "never"\npostcopy_min_mib = 64\n`,
  );
  expect(config.node.port).toBe(1);
  expect(config.peers).toEqual([{ id: 2, name: 'n2', address: '10.77.0.2', port: 2 }]);
  expect(config.paths).toEqual({ run: defaults.paths.run, state: '/s', lib: '/l' });
  expect(config.criu.command).toBe('/c');
  expect(config.balance).toEqual({
    enabled: false,
    interval_ms: 100,
    speed: 0.5,
    policy: 'mosix',
    interactive: 'no',
    interactive_factor: 2,
    fair_share_half_life_s: 3600,
    max_guests: 4,
    nbmin: 1,
    start_at_home: [...defaults.balance.start_at_home],
  });
  expect(config.sandbox).toEqual({
    allow_root: true,
    network: true,
    hidden: ['/a', '~/b'],
    cache_ttl_s: 60,
  });
  expect(config.limits).toEqual({
    remote_timeout_s: 5,
    home_timeout_s: 45,
    partition_timeout_s: 86_400,
    incoming_memory_percent: 50,
    checkpoint_disk_percent: 10,
  });
  expect(config.migration).toEqual({
    mode: 'copy',
    postcopy: 'never',
    postcopy_min_mib: 64,
    copy_within_ms: 20,
  });
});

test('parses a rendered configuration back to the same values', () => {
  const config = parseOrThrow(NODE + TLS + PEER);
  expect(parseOrThrow(renderConfig(config))).toEqual(config);
});

test.each<[string, RefusalCode, string]>([
  [
    '[node\nid = 1',
    'config-syntax-error',
    'krg.toml: line 1, column 6: invalid TOML: illegal character in key.',
  ],
  ['', 'config-missing-key', 'krg.toml: node is missing.'],
  ['node = 3', 'config-invalid-value', 'krg.toml: node is 3, expected a table, [node].'],
  [NODE, 'config-missing-key', 'krg.toml: tls is missing.'],
  [
    NODE.replace('id = 1', 'id = 256') + TLS,
    'config-invalid-value',
    'krg.toml: node.id is 256, expected an integer from 1 to 255.',
  ],
  [
    NODE.replace('id = 1', 'id = 1.5') + TLS,
    'config-invalid-value',
    'krg.toml: node.id is 1.5, expected an integer from 1 to 255.',
  ],
  [NODE.replace('id = 1\n', '') + TLS, 'config-missing-key', 'krg.toml: node.id is missing.'],
  [
    NODE.replace('"n1"', '"17"') + TLS,
    'config-invalid-value',
    'krg.toml: node.name is "17", expected a name that is not only digits.',
  ],
  [
    NODE.replace('"n1"', '""') + TLS,
    'config-invalid-value',
    'krg.toml: node.name is "", expected a name without spaces.',
  ],
  [
    NODE + TLS.replace('/tls/key', 'tls/key'),
    'config-invalid-value',
    'krg.toml: tls.key is "tls/key.pem", expected an absolute path.',
  ],
  [
    `${NODE}${TLS}[migration]\nmode = "live"`,
    'config-invalid-value',
    'krg.toml: migration.mode is "live", expected "auto", "copy", "postcopy" or "precopy".',
  ],
  [
    `${NODE}${TLS}[migration]\npostcopy_min_mib = -1`,
    'config-invalid-value',
    'krg.toml: migration.postcopy_min_mib is -1, expected an integer from 0 to 1073741824.',
  ],
  [`${NODE}${TLS}peers = 3`, 'config-unknown-key', 'krg.toml: unknown key tls.peers.'],
  [
    `${NODE}${TLS}[peers]\nid = 2`,
    'config-invalid-value',
    'krg.toml: peers is {"id":2}, expected an array of tables, [[peers]].',
  ],
  [
    NODE + TLS + PEER.replace('id = 2', 'id = 1'),
    'config-peer-is-self',
    "krg.toml: peers[0].id is 1, which is this node's own ID.",
  ],
  [
    NODE + TLS + PEER + PEER,
    'config-duplicate-peer',
    'krg.toml: peers[1].id is 2, which another node already uses.',
  ],
  [
    NODE + TLS + PEER.replace('"n2"', '"n1"'),
    'config-duplicate-peer',
    'krg.toml: peers[0].name is "n1", which another node already uses.',
  ],
  [
    `${NODE}${TLS}${PEER}port = 0`,
    'config-invalid-value',
    'krg.toml: peers[0].port is 0, expected an integer from 1 to 65535.',
  ],
  [
    `${NODE}${TLS}[balance]\nenable = true`,
    'config-misspelled-key',
    'krg.toml: unknown key balance.enable. Did you mean balance.enabled?',
  ],
  [
    `${NODE}${TLS}[balance]\ninterval = 250`,
    'config-misspelled-key',
    'krg.toml: unknown key balance.interval. Did you mean balance.interval_ms?',
  ],
  [
    `${NODE}${TLS}[migration]\nmdoe = "copy"`,
    'config-misspelled-key',
    'krg.toml: unknown key migration.mdoe. Did you mean migration.mode?',
  ],
  [`${NODE}${TLS}[balanse]`, 'config-misspelled-key', 'krg.toml: unknown key balanse. Did you mean balance?'],
  [
    `${NODE}${TLS}policy = "none"`,
    'config-misspelled-key',
    'krg.toml: unknown key tls.policy. Did you mean balance.policy?',
  ],
  [
    `${NODE.replace('address', 'adress')}${TLS}`,
    'config-misspelled-key',
    'krg.toml: unknown key node.adress. Did you mean node.address?',
  ],
  [
    `${NODE}${TLS}[balance]\nintervalMs = 250`,
    'config-misspelled-key',
    'krg.toml: unknown key balance.intervalMs. Did you mean balance.interval_ms?',
  ],
  [
    `${NODE}${TLS}[balance]\nenabled = "yes"`,
    'config-invalid-value',
    'krg.toml: balance.enabled is "yes", expected true or false.',
  ],
  [
    `${NODE}${TLS}[balance]\ninterval_ms = 1`,
    'config-invalid-value',
    'krg.toml: balance.interval_ms is 1, expected an integer from 50 to 3600000.',
  ],
  [
    `${NODE}${TLS}[balance]\nspeed = 0`,
    'config-invalid-value',
    'krg.toml: balance.speed is 0, expected a number above 0.',
  ],
  [
    `${NODE}${TLS}[balance]\npolicy = "best"`,
    'config-invalid-value',
    'krg.toml: balance.policy is "best", expected "balance", "mosix", "round-robin" or "none".',
  ],
  [
    `${NODE}${TLS}[balance]\ninteractive = "maybe"`,
    'config-invalid-value',
    'krg.toml: balance.interactive is "maybe", expected "auto", "yes" or "no".',
  ],
  [
    `${NODE}${TLS}[balance]\ninteractive_factor = 0.5`,
    'config-invalid-value',
    'krg.toml: balance.interactive_factor is 0.5, expected a number from 1 to 100.',
  ],
  [
    `${NODE}${TLS}[balance]\nmax_guests = -1`,
    'config-invalid-value',
    'krg.toml: balance.max_guests is -1, expected an integer from 0 to 65536.',
  ],
  [
    `${NODE}id = 2\n${TLS}`,
    'config-syntax-error',
    'krg.toml: line 5, column 1: invalid TOML: trying to redefine an already defined table or value.',
  ],
])('rejects %j', (toml, code, expected) => {
  // Strip the line numbers, which key-lines.test.ts checks.
  const message = errorMessageOf(toml).replace(/^krg.toml: line \d+: /, 'krg.toml: ');
  expect(message.slice(0, expected.length)).toBe(expected);
  expect(parseConfig(toml, 'krg.toml')).toMatchObject({ error: { code } });
});
