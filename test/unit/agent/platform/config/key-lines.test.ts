// Tests the line numbers of keys in krg.toml, the keys that can be reloaded while the agent runs, and that
// every default has a documented reason.
import { parseConfig, type Config } from '../../../../../agent/platform/config/config';
import {
  applyReloadable,
  changesBetween,
  flatten,
  describeChange,
} from '../../../../../agent/platform/config/diff';
import { keyLines, lineOf } from '../../../../../agent/platform/config/key-lines';
import { defaultReason } from '../../../../../agent/platform/config/defaults';
import { refusalLike } from '../../../../helpers/refusal-matchers';
import { type RefusalCode } from '../../../../../proto/errors';

const NODE = '[node]\nid = 1\nname = "n1"\naddress = "10.77.0.1"\n';
const TLS = '[tls]\nca = "/tls/ca.pem"\ncert = "/tls/cert.pem"\nkey = "/tls/key.pem"\n';

function parseOrThrow(toml: string): Config {
  const result = parseConfig(toml, 'krg.toml');
  if (!result.ok) throw new Error(result.error.message);
  return result.value;
}

const TOML = `# a comment = 1
node.name = "n1"
[ balance ] # [not]
"policy" = """
speed = 3
"""
enabled = true # id = 1
[[peers]]
id = 2

[[peers]]
id = 3
balance = [
  1,
]
`;

test.each([
  ['node.name', 2],
  ['balance', 3],
  ['balance.policy', 4],
  ['balance.enabled', 7],
  ['peers[0].id', 9],
  ['peers[1].id', 12],
  ['peers[1].balance', 13],
  ['balance.speed', 3],
  ['peers[1].name', 11],
  ['peers[1].balance[0]', 13],
  ['a', undefined],
  ['migration.mode', undefined],
])('finds %s on line %s', (key, line) => {
  expect(lineOf(key, keyLines(TOML))).toBe(line);
});

test.each<[string, RefusalCode, string]>([
  [
    `${NODE}${TLS}[balance]\nenabled = true\nmax_guests = -1\n`,
    'config-invalid-value',
    'line 11: balance.max_guests is -1, expected an integer from 0 to 65536.',
  ],
  [`[node]\nid = 1\nname = "n1"\n${TLS}`, 'config-missing-key', 'line 1: node.address is missing.'],
  [NODE, 'config-missing-key', 'tls is missing.'],
  [`${NODE}${TLS}\n[odd]\n`, 'config-unknown-key', 'line 10: unknown key odd.'],
  [
    `${NODE}${TLS}[[peers]]\nid = 2\nname = "b"\naddress = "b"\n[[peers]]\nid = 2\nname = "c"\naddress = "c"\n`,
    'config-duplicate-peer',
    'line 14: peers[1].id is 2, which another node already uses.',
  ],
])('includes the line number in an error: case %#', (toml, code, expected) => {
  expect(parseConfig(toml, 'krg.toml')).toMatchObject({
    ok: false,
    error: refusalLike(code, `krg.toml: ${expected}`),
  });
});

test('has a documented reason for every default', () => {
  const config = parseOrThrow(`${NODE}${TLS}[metrics]\n`);
  const requiredKeys = ['node.id', 'node.name', 'node.address', 'tls.ca', 'tls.cert', 'tls.key'];
  expect(
    [...flatten(config).keys()].filter(
      (key) => !requiredKeys.includes(key) && defaultReason(key) === undefined,
    ),
  ).toEqual([]);
});

test('applies reloadable keys in place, and reports that the other keys need a restart', () => {
  const running = parseOrThrow(`${NODE}${TLS}[balance]\nspeed = 2\n`);
  const { balance } = running;
  const changes = changesBetween(
    running,
    parseOrThrow(
      `${NODE}port = 7000\n${TLS}[balance]\nenabled = false\n[migration]\nmode = "copy"\n[[peers]]\nid = 2\nname = "b"\naddress = "b"\n`,
    ),
  );
  expect(
    changes
      .filter(({ isReloadable }) => isReloadable)
      .map(({ key }) => key)
      .sort(),
  ).toEqual(['balance.enabled', 'balance.speed', 'migration.mode']);
  applyReloadable(running, changes);
  expect(running.balance).toBe(balance); // existing references see the change
  expect([
    balance.enabled,
    'speed' in balance,
    running.migration.mode,
    running.node.port,
    running.peers,
  ]).toEqual([false, false, 'copy', 7700, []]);
  expect(changes.map(describeChange)).toContain(
    'node.port changed from 7700 to 7000 (takes effect after krgd restarts)',
  );
  expect(changes.map(describeChange)).toContain('balance.speed changed from 2 to unset');
});

test('keeps the token in an eviction notice setting out of the log', () => {
  const next = parseOrThrow(`${NODE}${TLS}[drain]\nnotice_command = "check --token secret"\n`);
  expect(changesBetween(parseOrThrow(`${NODE}${TLS}`), next).map(describeChange)).toEqual([
    'drain.notice_command changed from "" to "(hidden)"',
  ]);
});
