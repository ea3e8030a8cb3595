// Tests that the .deb or the .rpm alone turns a machine into a node. The virtual nodes cannot reach a
// package archive and have no other part of krg installed.
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../helpers/lab';
import { canBundleNode } from '../helpers/packaging';
import { migrateTo, pidOf, scratchDirectory, locateProcess } from '../helpers/migration';
import { refusalText } from '../helpers/refusal-matchers';
import { parseJoinCommand } from '../helpers/join-command';

const ROOT = join(__dirname, '../..');
const STOP_AGENT = 'agent=$(pgrep -ox krgd); kill $agent && while [ -e /proc/$agent ]; do sleep 0.1; done';
const scratch = scratchDirectory();
let lab: Lab;
let file: string;
let rpmFile: string;

// Wraps a shell command so that it runs in a minimal environment, whose PATH does not include this source
// tree.
const withCleanEnvironment = (command: string): string[] => [
  'env',
  '-i',
  'PATH=/usr/sbin:/usr/bin:/sbin:/bin',
  'HOME=/root',
  'sh',
  '-c',
  command,
];
const run = (node: string, command: string, stdin = ''): Promise<string> =>
  lab.output(node, withCleanEnvironment(command), { stdin, cwd: '/', timeoutMs: 60_000 });

beforeAll(async () => {
  const env = { ...process.env, DPKG_DEB_COMPRESSOR_TYPE: 'none', KRG_NODE: canBundleNode ? '' : 'system' };
  execFileSync(join(ROOT, 'scripts/package'), [scratch.path], { stdio: 'pipe', env });
  const built = (suffix: string): string =>
    join(scratch.path, readdirSync(scratch.path).find((name) => name.endsWith(suffix)) ?? `no${suffix}`);
  [file, rpmFile] = [built('.deb'), built('.rpm')];
  lab = await startLab({ nodes: 3, bare: true, scratch: 'everywhere' });
  // Otherwise each dpkg call runs mandb at idle priority, which starves while other tests use the CPUs.
  for (const node of ['n1', 'n2']) await run(node, 'rm -f /var/lib/man-db/auto-update');
}, 600_000); // includes the download of Node.js
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('depends only on what Ubuntu 22.04 has', () => {
  const depends = execFileSync('dpkg-deb', ['-f', file, 'Depends'], { encoding: 'utf8' });
  expect(depends).toMatch(/^libc6 \(>= 2\.(\d|[12]\d|3[0-5])\b[.\d]*\), procps, util-linux/);
  // A minimal installation has these libraries, so the package installs without a package archive.
  const minimal = /^lib(c6|seccomp2|ssl3|zstd1|pam0g|stdc\+\+6|atomic1)$/;
  expect(depends.match(/lib[^ ,\n]+/g)?.filter((name) => !minimal.test(name))).toEqual([]);
});

test('installs with dpkg on two machines, which form a cluster and migrate a program', async () => {
  await Promise.all(['n1', 'n2'].map((node) => run(node, `dpkg --force-unsafe-io -i ${file}`)));
  expect(await run('n1', 'readlink -f $(which krgadm)')).toBe('/usr/lib/krg/native/build/krg-command');
  const { argv, token } = parseJoinCommand(await run('n1', 'krgadm init'));
  expect(await run('n2', argv.join(' '), token)).toContain('n2 is connected: 2 of 2 nodes are online.');
  const running = lab.spawn('n1', withCleanEnvironment('krgrun --home sleep 98765'));
  const pid = await pidOf(lab, 'sleep');
  await migrateTo(lab, pid, 'n2');
  expect(await locateProcess(lab, pid)).toBe('n2');
  expect(await lab.exec('n1', withCleanEnvironment('dpkg -r krg'))).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^krgadm: .*krg/m) as string,
  });
  await migrateTo(lab, pid, 'home');
  running.kill();
  // A later test removes the package from n2, which the record of the former guest would prevent.
  await run('n2', 'while [ -n "$(ls /run/krg/state/guests)" ]; do sleep 0.1; done');
}, 120_000);

const testWithBundle = canBundleNode ? test : test['skip'];
testWithBundle(
  "uses the distribution's Node.js while that is new enough, and else a supported LTS release (krg-skip-ok: needs micromamba)",
  async () => {
    const chooseAgain = '/var/lib/dpkg/info/krg.postinst triggered /usr/bin/node; readlink /usr/lib/krg/node';
    await run('n2', `mv /usr/bin/node /usr/bin/node.saved 2>/dev/null; ln -s false /usr/bin/node`);
    expect(await run('n2', chooseAgain)).toBe('nodejs/bin/node');
    expect(await run('n2', '/usr/lib/krg/node -p "process.release.lts !== undefined"')).toBe('true');
    expect(await run('n2', 'krgd --help')).toContain('Usage'); // starts with the agent's V8 flags
    await run(
      'n2',
      `ln -sf ${process.execPath}.saved /usr/bin/node; [ -e /usr/bin/node ] || ln -sf ${process.execPath} /usr/bin/node`,
    );
    expect(await run('n2', chooseAgain)).toBe('/usr/bin/node');
  },
);

test('installs even if the service cannot start, keeps the configuration on removal, and deletes it on purge', async () => {
  await run('n2', STOP_AGENT);
  // Simulate a systemd that fails to start the service, with a fake systemctl that records its calls.
  await run(
    'n2',
    `mkdir -p /run/systemd/system /tmp/systemd; cd /tmp/systemd; cat >systemctl <<'END'
#!/bin/sh
echo "$*" >>/tmp/systemd/asked
case "$*" in *is-active* | *start*) exit 3 ;; esac
END
chmod +x systemctl; ln -s systemctl deb-systemd-invoke
PATH=/tmp/systemd:$PATH; /var/lib/dpkg/info/krg.postinst configure 0.1.0 && dpkg -r krg`,
  );
  const systemctlCalls = await run('n2', 'cat /tmp/systemd/asked; rm -r /run/systemd/system /tmp/systemd');
  expect(systemctlCalls).toMatch(/^restart krgd.service$[^]*^stop krgd.service$/m);
  expect(systemctlCalls).not.toContain('disable');
  const listLeftovers =
    'ls -d /usr/lib/krg /opt/krg/criu /usr/bin/krgrun /run/krg /etc/krg /var/lib/krg 2>/dev/null || true';
  expect(await run('n2', listLeftovers)).toBe('/etc/krg\n/var/lib/krg');
  expect(await run('n2', 'ss -Htln sport 7700')).toBe('');
  await run('n2', 'dpkg -P krg');
  expect(await run('n2', listLeftovers)).toBe('');
}, 60_000);

test('the .rpm makes a node too, refuses removal while a guest runs, and keeps the configuration', async () => {
  // rpm's database does not know the packages that dpkg installed.
  const rpm = 'rpm --dbpath /var/lib/rpm --force-debian --nodeps';
  await run('n3', `${rpm} -i ${rpmFile}`);
  const { argv, token } = parseJoinCommand(await run('n1', 'krgadm token create'));
  await run('n3', argv.join(' '), token);
  const running = lab.spawn('n1', withCleanEnvironment('krgrun --home tail -f /dev/null'));
  const pid = await pidOf(lab, 'tail');
  await migrateTo(lab, pid, 'n3');
  expect((await lab.exec('n3', withCleanEnvironment(`${rpm} -e krg`))).stderr).toMatch(
    refusalText('uninstall-processes-remain', pid),
  );
  await migrateTo(lab, pid, 'home');
  running.kill();
  // The source removes its record of the guest after the migration has ended.
  await run('n3', 'while [ -n "$(ls /run/krg/state/guests)" ]; do sleep 0.1; done');
  await run('n3', STOP_AGENT);
  await run('n3', `${rpm} -e krg`);
  expect(
    await run('n3', 'ls -d /usr/lib/krg /opt/krg/criu /usr/bin/krgrun /etc/krg 2>/dev/null || true'),
  ).toBe('/etc/krg');
}, 120_000);

test('keeps the CA key on a purge, unless its deletion is confirmed on a terminal', async () => {
  const key = '/etc/krg/authority/key.pem';
  await run('n1', 'cp /var/lib/dpkg/info/krg.postrm /root/postrm');
  expect(await run('n1', '/root/postrm purge 2>&1')).toContain(`rm ${key}`);
  expect(await run('n1', 'find /etc/krg -type f')).toBe(key);
  const purgeOnTerminal = (answer: string): Promise<string> =>
    run(
      'n1',
      `echo ${answer} | script -qec '/root/postrm purge' /dev/null >/dev/null; find /etc/krg -type f || true`,
    );
  expect(await purgeOnTerminal('yes')).toBe(key);
  expect(await purgeOnTerminal('delete')).toBe('');
});
