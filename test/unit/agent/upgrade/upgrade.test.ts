// Tests the upgrade beyond the files of the released builds: unusual configurations, new installations, interruptions,
// downgrades, and formats that are too new.
import {
  chmodSync,
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { decodeBackup, encodeBackup } from '../../../../agent/cluster/membership/authority-backup';
import { parseConfig } from '../../../../agent/platform/config/config';
import { defaults } from '../../../../agent/platform/config/defaults';
import { LIB_FORMATS } from '../../../../agent/platform/daemon/formats';
import { rewriteConfig } from '../../../../agent/upgrade/rewrite-config';
import { describeUpgrade, planUpgrade } from '../../../../agent/upgrade/upgrade';
import { describeFormerOption } from '../../../../proto/former-options';
import { withSetting } from '../../../../scheduler/config/tunables';
import { RELEASED, ReleasedNode } from '../../../helpers/released-node';

const BASE =
  '[node]\nid = 1\nname = "n1"\naddress = "10.0.0.1"\n[tls]\nca = "/ca"\ncert = "/cert"\nkey = "/key"\n';

const errorOf = (toml: string): string => {
  const result = parseConfig(toml, 'krg.toml');
  return result.ok ? 'valid' : result.error.message;
};

describe('the rewritten krg.toml', () => {
  test.each([
    ['Windows line ends', `${BASE}[rooms] # mine\nroot = false\n`.replaceAll('\n', '\r\n')],
    ['no final line end', `${BASE}[ rooms ] # mine\n  root=false`],
    ['an inline table', `rooms = { root = false } # mine\n${BASE}`],
    ['a dotted key', `rooms.root = false # mine\n${BASE}`],
    ['a quoted key', `${BASE}[rooms]\n"root" = false # mine\n`],
    ['an inline [access]', `access = { mapped_users = ["ann"] } # mine\n${BASE}[rooms]\nroot = false\n`],
    ['a renamed table with a former key', `${BASE}[sandbox] # mine\nroot = false\n`],
    [
      'a string that looks like TOML',
      `${BASE}[drain]\nnotice_command = """\n[rooms]\nroot = 1\n"""\n[rooms] # mine\nroot = false\n`,
    ],
  ])('keeps the values and comments of a file with %s', (_, text) => {
    const before = parseConfig(text, 'krg.toml');
    if (!before.ok) throw new Error(before.error.message);
    expect(before.value.sandbox.allow_root).toBe(false);
    const rewritten = rewriteConfig(text, [
      { table: 'access', name: 'users', value: ['*'], comment: 'Kept.' },
    ]);
    expect(parseConfig(rewritten, 'krg.toml')).toEqual({
      ok: true,
      value: { ...before.value, access: { ...before.value.access, users: ['*'] } },
    });
    expect(rewritten).toMatch(/^format = 2\r?$.*# mine/ms);
    expect(/(?<!\r)\n/.test(rewritten)).toBe(!text.includes('\r'));
  });

  test('has removed keys as comments, and commented-out keys under their new names', () => {
    const text = `${BASE}[sandbox]\npublic = [\n  "/usr",\n]\n# keep_s = 60\n[untrusted]\nmode = "one-way"\n[move]\n`;
    expect(rewriteConfig(text, []).split(BASE)[1]?.split('\n')).toEqual([
      '[sandbox]',
      '# Removed by the upgrade, because krg has no untrusted nodes:',
      '# public = [',
      '#   "/usr",',
      '# ]',
      '# cache_ttl_s = 60',
      '# Removed by the upgrade, because krg has no untrusted nodes:',
      '# [untrusted]',
      '# mode = "one-way"',
      '[migration]',
      '',
    ]);
  });

  test('keeps its mode, and stays behind a symbolic link', () => {
    using node = new ReleasedNode('b908f759');
    const target = join(node.root, 'managed.toml');
    renameSync(node.file, target);
    symlinkSync(target, node.file);
    chmodSync(target, 0o640);
    node.start();
    expect(lstatSync(node.file).isSymbolicLink()).toBe(true);
    expect(statSync(target).mode & 0o777).toBe(0o640);
    expect(node.read('managed.toml')).toContain('\n[sandbox]\n');
  });
});

describe('a file without a format', () => {
  test.each(['no stored state', 'only the roster of a join', 'the state of a current agent'])(
    'does not admit every user on a node with %s',
    (situation) => {
      using node = new ReleasedNode('2bfda3876');
      rmSync(join(node.lib, situation === 'no stored state' ? '' : 'scheduler'), { recursive: true });
      writeFileSync(node.file, BASE);
      if (situation === 'the state of a current agent') {
        node.start();
        mkdirSync(join(node.lib, 'scheduler'));
      }
      expect(node.start().config.access.users).toEqual(defaults.access.users);
      expect(node.read('etc/krg.toml')).toBe(BASE);
    },
  );

  test('has its former keys renamed on a new installation, without admitting every user', () => {
    using node = new ReleasedNode('b908f759');
    rmSync(node.lib, { recursive: true });
    node.start();
    expect(node.read('etc/krg.toml')).toContain('\n[sandbox]\n');
    expect(node.read('etc/krg.toml')).not.toMatch(/^users/m);
  });

  test('keeps its users and its first backup if it is installed again after the upgrade', () => {
    using node = new ReleasedNode('b908f759');
    const original = node.read('etc/krg.toml');
    node.start();
    writeFileSync(node.file, BASE);
    expect(node.start().config.access.users).toEqual(['*']);
    expect([node.read('etc/krg.toml.format-1'), node.read('etc/krg.toml.format-1.2')]).toEqual([
      original,
      BASE,
    ]);
  });

  test('keeps the literal meaning of a hidden pattern after an upgrade, with a warning', () => {
    using node = new ReleasedNode('b908f759');
    writeFileSync(node.file, `${BASE}[rooms]\nhidden = [\n"~/*.pem", # keys\n"/a"]\n# hidden = []\n[move]\n`);
    expect(node.start().notes).toContainEqual(
      expect.stringContaining('files that match ~/*.pem are visible'),
    );
    expect(node.load().config.sandbox.hidden).toEqual(['~/*.pem', '/a']);
    expect(node.read('etc/krg.toml')).toMatch(
      /^# "~\/\*.pem", # keys$.*^hidden = \["~\/\\\\\*.pem","\/a"\]$/ms,
    );
  });

  test('is refused with a hidden pattern on a new installation', () => {
    using node = new ReleasedNode('b908f759');
    rmSync(node.lib, { recursive: true });
    writeFileSync(node.file, `${BASE}[rooms]\nhidden = ["~/*.pem"]\n`);
    expect(() => node.load()).toThrow('line 10: sandbox.hidden[0] is "~/*.pem"');
  });

  test('applies at every start if it cannot be rewritten', () => {
    using node = new ReleasedNode('b908f759', 'edited.toml');
    symlinkSync('/nonexistent/directory', `${node.file}.new`); // makes one write fail, even for root
    expect(node.start().notes).toContainEqual(expect.stringContaining('apply only in memory'));
    expect(node.read('etc/krg.toml')).toBe(node.read('etc/edited.toml'));
    expect(node.load().config).toMatchObject({ access: { users: ['*'] }, sandbox: { allow_root: false } });
  });
});

test('a check reports the upgrade and writes nothing', () => {
  using node = new ReleasedNode('b908f759');
  const before = readdirSync(node.root, { recursive: true });
  const upgrade = planUpgrade(node.load(), false);
  expect(upgrade.ok && describeUpgrade(upgrade.value)).toMatch(
    /^At its next start, krgd will:\n.*^ {2}- rename \[rooms\] to \[sandbox\]$.*move-tries to migration-attempts/ms,
  );
  expect(readdirSync(node.root, { recursive: true })).toEqual(before);
});

test('an upgrade that was interrupted after any edit ends with the same files', () => {
  const contents = (node: ReleasedNode): string[][] =>
    readdirSync(node.root, { recursive: true, encoding: 'utf8' })
      .filter((name) => statSync(join(node.root, name)).isFile())
      .sort()
      .map((name) => [name, node.read(name)]);
  using complete = new ReleasedNode('b908f759');
  complete.start();
  for (let count = 1, total = 1; count <= total; count++) {
    using node = new ReleasedNode('b908f759');
    const upgrade = planUpgrade(node.load(), false);
    if (!upgrade.ok) throw new Error(upgrade.error.message);
    total = upgrade.value.edits.length;
    mkdirSync(node.state);
    for (const { file, text } of upgrade.value.edits.slice(0, count))
      if (text === undefined) rmSync(file, { recursive: true });
      else writeFileSync(file, text);
    node.start();
    expect(contents(node)).toEqual(contents(complete));
  }
});

test('credentials for untrusted nodes that were created after a downgrade are revoked', () => {
  using node = new ReleasedNode('2bfda3876');
  node.start();
  cpSync(join(RELEASED, '2bfda3876/lib/authority'), join(node.lib, 'authority'), { recursive: true });
  node.start();
  for (const path of ['tokens/5.json', 'remembered'])
    expect(existsSync(join(node.lib, 'authority', path))).toBe(false);
});

test('a token record without a limit is revoked', () => {
  using node = new ReleasedNode('2bfda3876');
  const path = 'lib/authority/tokens/1.json';
  writeFileSync(join(node.root, path), node.read(path).replace('"maxUses":16,', ''));
  expect(node.start().notes).toContainEqual(
    expect.stringContaining('dU3R3Y9C, because its record is incomplete'),
  );
  expect(existsSync(join(node.root, path))).toBe(false);
});

test('a backup of format 1 restores no netboot approval', () => {
  using node = new ReleasedNode('2bfda3876');
  const remembered = [{ id: 4, sealedKey: 'sealed', publicKey: 'public' }];
  const keyPem = node.read('etc/authority/key.pem');
  const roster = { certificates: [], removals: [] };
  const text = encodeBackup({ createdMs: 1, keyPem, roster, machines: [], remembered }).toString();
  const decode = (format: number): unknown =>
    decodeBackup(Buffer.from(text.replace('backup-2', `backup-${format}`)), node.read('etc/tls/ca.pem'));
  expect([1, 2, 3].map(decode)).toMatchObject([
    { value: { remembered: [] } },
    { value: { remembered } },
    { error: { code: 'format-too-new' } },
  ]);
});

test.each([
  ...Object.keys(LIB_FORMATS).map((store) => [
    'lib',
    `{"${store}":99}`,
    `"${store}" in \\S+ has format 99, but`,
  ]),
  ['state', '{"records":99}', '"records" in \\S+ has format 99, but'],
  ['lib', '{"roster":', 'is not a valid list of format versions'],
])('refuses %s/formats.json with %s, and changes nothing', (directory, text, message) => {
  using node = new ReleasedNode('b908f759');
  mkdirSync(node.state);
  writeFileSync(join(node.root, directory, 'formats.json'), text);
  expect(() => node.start()).toThrow(new RegExp(message));
  expect(node.read('etc/krg.toml')).toContain('\n[rooms]\n');
  expect(node.read('lib/scheduler/1.json')).toContain('moveTries');
});

test.each([
  [
    `format = 3\n${BASE}[future]\n`,
    'krg.toml has format 3, but this version of krg reads only formats up to 2',
  ],
  [`format = "2"\n${BASE}`, 'line 1: format is "2", expected 2'],
  [`format = 2\n${BASE}[rooms]\n`, 'line 10: rooms was renamed to sandbox'],
  [
    `format = 2\n${BASE}[limits]\nhost_lost_s = 9\n`,
    'limits.host_lost_s was renamed to limits.remote_timeout_s',
  ],
  [`${BASE}[rooms]\nroot = false\n[sandbox]\n`, 'line 9: rooms was renamed to sandbox'],
  [`${BASE}[balance]\nperson = "yes"\ninteractive = "no"\n`, 'line 10: balance.person was renamed'],
  [`${BASE}[rooms]\nnetwork = true\nkeep_s = -1\n`, 'line 11: sandbox.cache_ttl_s is -1'],
])('explains the error in configuration %#', (text, message) => {
  expect(errorOf(text)).toContain(message);
});

test.each([
  ['move-tries', '5', 'move-tries was renamed to migration-attempts'],
  ['automatic-user-ann', 'asked', 'asked was renamed to opt-in'],
])('krgadm scheduler set %s=%s names the replacement', (name, value, message) => {
  const result = withSetting({ options: {} }, name, value);
  expect(result.ok || result.error.message).toContain(message);
});

test('a usage error names the replacement of a former option of the same program', () => {
  const message = "error: unknown option '--most-nodes=127'";
  expect(describeFormerOption('krgadm', message)).toBe('--most-nodes was replaced: use --max-nodes');
  expect(describeFormerOption('krgps', message)).toBeUndefined();
});
