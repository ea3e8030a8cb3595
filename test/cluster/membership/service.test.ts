// Tests the agent as a systemd service, with test/fixtures/service-manager.py standing in for systemd. The
// tests cover sd_notify messages, configuration reloads, metrics, the processes that outlive the agent, and
// the unit files.
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createAuthority, issueNodeCertificate } from '../../../agent/cluster/rpc/certificates';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const ROOT = join(__dirname, '../../..');
const UNIT = join(ROOT, 'systemd/krgd.service');
let lab: Lab;
let directory: string;
let manager: TestProcess;

/**
 * Writes a krg.toml and certificates for n1 into a directory that the virtual node can also see. Returns the
 * path of krg.toml.
 */
async function writeConfig(): Promise<string> {
  const now = new Date();
  const authority = await createAuthority('test', now);
  const certificate = await issueNodeCertificate(
    authority,
    { nodeId: 1, nodeName: 'n1', address: '127.0.0.1' },
    now,
  );
  writeFileSync(join(directory, 'ca.pem'), authority.certPem);
  writeFileSync(join(directory, 'cert.pem'), certificate.certPem);
  writeFileSync(join(directory, 'key.pem'), certificate.keyPem, { mode: 0o600 });
  const config = join(directory, 'krg.toml');
  writeFileSync(
    config,
    `[node]\nid = 1\nname = "n1"\naddress = "127.0.0.1"\n[tls]\nca = "${directory}/ca.pem"\ncert = "${directory}/cert.pem"\nkey = "${directory}/key.pem"\n[paths]\nlib = "${directory}/lib"\n[balance]\nspeed = 1\n[metrics]\n`,
  );
  return config;
}

const guestInitPid = async (): Promise<string> =>
  (await lab.exec('n1', ['sh', '-c', 'pgrep -x krg-init | tail -n +2'])).stdout.trim();

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-service-'));
  lab = await startLab({ nodes: 1, agent: false });
  const config = await writeConfig();
  manager = lab.spawn('n1', [
    'python3',
    join(ROOT, 'test/fixtures/service-manager.py'),
    join(ROOT, 'bin/krgd'),
    '--config',
    config,
  ]);
}, 60_000);
afterAll(async () => {
  manager.stdin.end();
  await lab.stop();
  rmSync(directory, { recursive: true });
});

test('sends readiness and watchdog notifications', async () => {
  await manager.waitForOutput(/^told READY=1 STATUS=n1 is ready by main$/m, 30_000);
  expect(await lab.output('n1', ['cat', '/run/krg/ready'])).toBe('n1');
  await manager.waitForOutput(/^told WATCHDOG=1 by main$/m);
}, 60_000);

test('reloads the configuration on SIGHUP, and reports errors and settings that need a restart', async () => {
  const config = join(directory, 'krg.toml');
  const text = readFileSync(config, 'utf8');
  const reload = async (toml: string, logPattern: RegExp): Promise<void> => {
    const [fromOut, fromLog] = [manager.stdout.length, manager.stderr.length];
    writeFileSync(config, toml);
    manager.stdin.write('SIGHUP\n');
    await eventually(
      () => Promise.resolve(manager.stderr.slice(fromLog)),
      (log) => logPattern.test(log),
    );
    await eventually(
      () => Promise.resolve(manager.stdout.slice(fromOut)),
      (out) => /told RELOADING=1 MONOTONIC_USEC=\d+ by main\n[^]*told READY=1 /.test(out),
    );
  };
  const effectiveSetting = async (key: string): Promise<unknown> => {
    const { values } = JSON.parse(await lab.output('n1', ['krgadm', 'config', 'show', '--json'])) as {
      values: { key: string }[];
    };
    return values.find((value) => value.key === key);
  };
  await manager.waitForOutput(/^told READY=1/m, 30_000);
  expect(await effectiveSetting('migration.mode')).toEqual({
    key: 'migration.mode',
    value: 'auto',
    source: 'default',
    reason: expect.any(String) as string,
  });
  await reload(
    `${text}port = 7702\n[migration]\nmode = "copy"\n[balance2]\n`,
    /keeping the current settings: [^"]*krg.toml: line 17: unknown key balance2. Did you mean balance\? \[config-misspelled-key\]/,
  );
  expect(await effectiveSetting('migration.mode')).toMatchObject({ value: 'auto' });
  await reload(
    `${text}port = 7703\n[migration]\nmode = "copy"\n`.replace('speed = 1', 'enabled = false'),
    /reloaded \S+krg.toml: .*balance.enabled changed from true to false.*metrics.port changed from 7702 to 7703 \(takes effect after krgd restarts\)/,
  );
  expect(await effectiveSetting('migration.mode')).toEqual({
    key: 'migration.mode',
    value: 'copy',
    source: 'file',
    line: 16,
  });
  expect(await effectiveSetting('metrics.port')).toEqual({
    key: 'metrics.port',
    value: 7702,
    source: 'earlier',
    line: 14,
    pending: 7703,
  });
  // The reloaded file no longer sets `speed`, so the agent uses a measured speed.
  expect(await effectiveSetting('balance.speed')).toMatchObject({ source: 'set' });
  // Poll, because the node list shows the state from the most recent sample.
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', '--json']),
    (output) => /"balance": ?false/.test(output),
  );
  await lab.exec('n1', ['krgadm', 'cluster', 'start']);
  expect(await effectiveSetting('balance.enabled')).toEqual({
    key: 'balance.enabled',
    value: true,
    source: 'set',
    reason: 'krgadm cluster start',
  });
}, 120_000);

test('serves Prometheus metrics on the loopback address only', async () => {
  await lab.exec('n1', ['sh', '-c', 'sleep 1000 & migrate $! n9; kill $!']);
  const fetchScript =
    'import sys, urllib.request; print(urllib.request.urlopen("http://127.0.0.1:7702" + sys.argv[1]).read().decode())';
  const text = await lab.output('n1', ['python3', '-c', fetchScript, '/metrics']);
  for (const line of text.trimEnd().split('\n'))
    expect(line).toMatch(
      /^(# (HELP|TYPE) \w+ .+|\w+(\{\w+="[^"]*"(,\w+="[^"]*")*\})? (-?[\d.e+-]+|[+-]Inf))$/,
    );
  expect(text).toMatch(/^krg_migrations_total\{result="moved"\} 0$/m);
  expect(text).toMatch(/^krg_downtime_seconds_bucket\{le="\+Inf"\} 0$/m);
  for (const name of ['krg_guests', 'krg_deputies', 'krg_load', 'krg_sent_bytes_total', 'krg_frozen_trees'])
    expect(text).toMatch(new RegExp(`^${name} [\\d.]+$`, 'm'));
  expect((await lab.exec('n1', ['python3', '-c', fetchScript, '/'])).stderr).toContain('404');
  expect((await lab.exec('n1', ['sh', '-c', 'ss -ltn | grep :7702'])).stdout).toMatch(/127\.0\.0\.1:7702 /);
}, 60_000);

test('announces that it is stopping, and leaves its helpers running without access to the notify socket', async () => {
  const guests = await guestInitPid();
  expect(guests).toMatch(/^\d+$/);
  const environment = await lab.output('n1', ['cat', `/proc/${guests}/environ`]);
  expect(environment).not.toMatch(/NOTIFY_SOCKET|WATCHDOG/);
  manager.stdin.write('SIGTERM\n');
  await manager.waitForOutput(/^told STOPPING=1 by /m); // the agent may have exited already
  await manager.waitForOutput(/^ended with 0$/m);
  expect(await guestInitPid()).toBe(guests);
}, 60_000);

// `systemd-analyze verify` requires the ExecStart program to exist, so the test checks a copy of the unit
// that starts the Node.js executable instead.
test("has valid systemd units that impose no restrictions on users' programs", () => {
  try {
    execFileSync('systemd-analyze', ['--version'], { stdio: 'ignore' });
  } catch {
    throw new Error('systemd-analyze is missing: install the package systemd');
  }
  // Users' processes run in the unit, and a notification can make systemd kill any process of the unit.
  expect(readFileSync(UNIT, 'utf8')).toMatch(/^NotifyAccess=main$/m);
  const unitCopy = join(directory, 'krgd.service');
  writeFileSync(
    unitCopy,
    execFileSync('sed', [`s#=/usr/local/bin/krgd #=${process.execPath} #`, UNIT], { encoding: 'utf8' }),
  );
  copyFileSync(join(ROOT, 'systemd/krg.slice'), join(directory, 'krg.slice'));
  const verified = execFileSync(
    'systemd-analyze',
    ['verify', '--man=no', unitCopy, join(directory, 'krg.slice')],
    {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe'],
    },
  );
  expect(verified).toBe('');
  const security = execFileSync('systemd-analyze', ['security', '--offline=true', '--no-pager', unitCopy], {
    encoding: 'utf8',
    env: { ...process.env, SYSTEMD_COLORS: '0', SYSTEMD_EMOJI: '0' },
  });
  for (const name of ['NoNewPrivileges=', 'PrivateMounts=', 'ProtectSystem=', 'RestrictSUIDSGID='])
    expect(security).toMatch(new RegExp(`✗ ${name}`));
  expect(security).toMatch(/✓ KeyringMode=/);
});
