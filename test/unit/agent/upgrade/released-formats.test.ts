// Opens everything that the released builds stored with the current code. A change of a format must add a migration
// that keeps these tests passing. No assertion depends on the current time.
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { JobStore } from '../../../../agent/checkpoint/jobs/job-store';
import { decodeBackup } from '../../../../agent/cluster/membership/authority-backup';
import { JoinTokens } from '../../../../agent/cluster/membership/join-tokens';
import {
  APPROVALS_DIRECTORY,
  RememberedMachines,
} from '../../../../agent/cluster/membership/remembered-machines';
import { deriveTokenKey, parseToken } from '../../../../agent/cluster/membership/token-format';
import { Identity } from '../../../../agent/cluster/rpc/identity';
import { fingerprintOf } from '../../../../agent/cluster/rpc/member-certificate';
import { Roster } from '../../../../agent/cluster/rpc/roster';
import { parseConfig } from '../../../../agent/platform/config/config';
import { MacAddressStore } from '../../../../agent/scheduling/balancing/mac-addresses';
import { SchedulerSettings } from '../../../../agent/scheduling/balancing/scheduler-settings';
import { JobHistory } from '../../../../agent/scheduling/history/job-history';
import { RELEASED, ReleasedNode } from '../../../helpers/released-node';

const RECORDED_MS = Date.parse('2027-01-10T14:00:00Z');

const RELEASES = [
  {
    commit: 'b908f759',
    editedUsers: ['*'],
    tokens: { CvfGeH7W: [0, 1], XuNDuTQn: [2, 3], jq5V9ftg: [0, 1] },
    untrustedToken: 'a9u8f48Z',
    job: { pid: 65807, firstStartMs: 1799588806536 },
    appended: { inode: 16646454, sizeBytes: 22 },
  },
  {
    commit: '2bfda3876',
    editedUsers: ['ann', '@staff'],
    tokens: { dU3R3Y9C: [0, 16], jcjjUsKk: [2, 16], XHxkAbzf: [0, 1], bSnbJ4tB: [0, 4] },
    untrustedToken: 'vFcVmsRQ',
    job: { pid: 65808, firstStartMs: 1799588814925 },
    appended: { inode: 16646487, sizeBytes: 24 },
  },
];

const openTokens = (node: ReleasedNode): JoinTokens =>
  new JoinTokens(join(node.lib, 'authority/tokens'), fingerprintOf(node.read('etc/tls/ca.pem')));

describe.each(RELEASES)('the data of $commit', ({ commit, ...expected }) => {
  test('the unedited configuration keeps its node, and every user', () => {
    using node = new ReleasedNode(commit);
    const original = node.read('etc/krg.toml');
    const { config, notes } = node.start();
    expect(config).toMatchObject({
      node: { id: 1, name: 'n1', address: '10.77.0.1', port: 7700 },
      tls: { authority_key: '/etc/krg/authority/key.pem' },
      access: { users: ['*'] },
    });
    expect(parseConfig(node.read('etc/krg.toml'), 'krg.toml')).toMatchObject({
      value: { ...config, paths: { lib: '/var/lib/krg' } },
    });
    expect(node.read('etc/krg.toml')).toMatch(/^format = 2$.*^users = \["\*"\]$/ms);
    expect(node.read('etc/krg.toml.format-1')).toBe(original);
    expect(notes.join('\n')).toMatch(/Every user may use krg.*`krgadm scheduler automatic opt-in`/s);
  });

  test('the edited configuration keeps every value and comment', () => {
    using node = new ReleasedNode(commit, 'edited.toml');
    const { config } = node.start();
    expect(config).toMatchObject({
      access: { users: expected.editedUsers },
      sandbox: { allow_root: false, network: false, hidden: ['~/.ssh', '/srv/secrets'], cache_ttl_s: 5 },
      balance: { interactive: 'yes', interactive_factor: 2.5 },
      limits: {
        remote_timeout_s: 150,
        home_timeout_s: 120,
        incoming_memory_percent: 30,
        checkpoint_disk_percent: 20,
      },
      migration: { mode: 'precopy' },
    });
    expect(node.load().config).toEqual(config);
    const text = node.read('etc/krg.toml');
    expect(text).toContain('\nallow_root = false # root stays at home\n');
    expect(text).toContain('\n  "/srv/secrets", # payroll\n');
    expect(text).toContain('\n# The switch takes two minutes to restart.\nremote_timeout_s = 150\n');
  });

  test("a rootless agent's configuration gains only the format", () => {
    using node = new ReleasedNode(commit, 'rootless.toml');
    expect(node.start(true).config.node).toEqual({ id: 1, name: 'n2', address: '10.77.0.2', port: 7800 });
    expect(node.read('etc/krg.toml').replace(/# Version of .*\nformat = 2\n\n/, '')).toBe(
      node.read('etc/rootless.toml'),
    );
  });

  test('the certificates, the members and the removal remain valid', () => {
    using node = new ReleasedNode(commit);
    const { config } = node.start();
    const [ca = '', cert = '', key = ''] = ['ca', 'cert', 'key'].map((name) =>
      join(node.root, `etc/tls/${name}.pem`),
    );
    const identity = new Identity({ ...config, tls: { ca, cert, key } });
    expect(new X509Certificate(identity.cert).checkPrivateKey(createPrivateKey(identity.key))).toBe(true);
    expect(decodeBackup(Buffer.from(node.read('etc/authority/key.pem')), identity.ca).ok).toBe(true);
    const roster = new Roster(node.lib, identity.ca);
    expect(roster.nodes.slice(0, 2)).toMatchObject([
      { id: 1, name: 'n1', address: '10.77.0.1', port: 7700 },
      { id: 2, name: 'n2', address: '10.77.0.2', port: 7700 },
    ]);
    expect(roster.removedNodes.map(({ name }) => name)).toEqual(['n3']);
    expect(roster.authority.node).toBe(1);
    expect(new MacAddressStore(join(node.lib, 'network-cards.json')).get(2)).toBe('02:6b:72:67:00:02');
  });

  test('join tokens remain valid, except for untrusted nodes', () => {
    using node = new ReleasedNode(commit);
    expect(node.start().notes).toContainEqual(
      expect.stringContaining(
        `revoke join token ${expected.untrustedToken}, because it admits untrusted nodes`,
      ),
    );
    const tokens = openTokens(node);
    const uses = tokens.list(RECORDED_MS).map(({ id, useCount, maxUses }) => [id, [useCount, maxUses]]);
    expect(Object.fromEntries(uses)).toEqual(expected.tokens);
    const { id = '', secret = Buffer.alloc(0) } =
      parseToken(readFileSync(join(RELEASED, commit, 'join-token.txt'), 'utf8')) ?? {};
    expect(tokens.keyOf(id, RECORDED_MS)).toEqual(deriveTokenKey(secret));
    expect(tokens.use(id, 'another machine', RECORDED_MS)).toBe(true);
    expect(tokens.use(expected.untrustedToken, 'another machine', RECORDED_MS)).toBe(false);
  });

  test("the scheduler keeps its mode, a user's exemption and every tunable", () => {
    using node = new ReleasedNode(commit);
    const settings = new SchedulerSettings(node.start().config, () => ({ speed: 1, reason: 'measured' }));
    expect(settings.droppedNames).toEqual([]);
    expect(settings.automatic).toEqual({ automatic: 'sessions', 'automatic-user-ann': 'opt-in' });
    expect([settings.policyName, settings.speed.speed, settings.switches.block]).toEqual([
      'mosix',
      1.25,
      true,
    ]);
    expect(settings.policy).toMatchObject({
      maxReportAgeMs: 4000,
      maxResidencyMs: 90_000,
      minFreeShare: 0.2,
      minFreeBytes: 1_000_000,
      maxMemoryPressure: 33,
      interactiveFactor: 4,
      migrationAttempts: 5,
      placementAttempts: 6,
      pullIntervalMs: 700,
      maxPullIntervalMs: 9000,
      initialBackoffMs: 1500,
      maxBackoffMs: 45_000,
      maxOutbound: 3,
    });
  });

  test('a job keeps its record and the sizes of its appended files', async () => {
    using node = new ReleasedNode(commit);
    node.start();
    const store = new JobStore(join(node.lib, 'jobs'));
    const jobs = store.readAll();
    expect(jobs).toMatchObject([{ ...expected.job, comm: 'sh', uid: 0 }]);
    expect(await store.readAppended({ id: jobs[0]?.id ?? '' }, 1)).toEqual([
      { ...expected.appended, path: '/root/job.log', isShared: false, wasRemote: false },
    ]);
    expect(JSON.parse(node.read('lib/jobs/node.json'))).toMatchObject({
      failures: 0,
      wasCleanShutdown: false,
    });
  });

  test('the second start changes nothing', () => {
    using node = new ReleasedNode(commit);
    node.start();
    const text = node.read('etc/krg.toml');
    expect(node.start().notes).toEqual([]);
    expect(node.read('etc/krg.toml')).toBe(text);
  });
});

describe('the data that only 2bfda3876 has', () => {
  test('the history keeps its jobs', () => {
    using node = new ReleasedNode('2bfda3876');
    node.start();
    expect(new JobHistory(join(node.lib, 'job-history.jsonl'), console).all()).toMatchObject([
      { serial: 1, pid: 65767, command: 'true', nodes: [2], status: 0, usage: { peakBytes: 1466368 } },
      {
        serial: 2,
        pid: 65789,
        command: 'sh',
        arguments: '-c exit 3',
        status: 3 << 8,
        endedMs: 1799588813075,
      },
    ]);
  });

  test('the remembered netboot approval is revoked', () => {
    using node = new ReleasedNode('2bfda3876');
    expect(node.start().notes).toContainEqual(expect.stringContaining('netboot approval of node 4'));
    expect(new RememberedMachines(join(node.lib, 'authority', APPROVALS_DIRECTORY)).ids).toEqual([]);
    expect(() => node.read('lib/authority/remembered/4.json')).toThrow('ENOENT');
  });

  test('the backup of the CA restores the key and the roster', () => {
    using node = new ReleasedNode('2bfda3876');
    const ca = node.read('etc/tls/ca.pem');
    const backup = decodeBackup(Buffer.from(node.read('etc/ca-backup.json')), ca);
    if (!backup.ok) throw new Error(backup.error.message);
    expect(backup.value).toMatchObject({ keyPem: node.read('etc/authority/key.pem'), remembered: [] });
    const roster = new Roster(join(node.root, 'new-node'), ca);
    roster.merge(backup.value.roster);
    expect(roster.nodes.slice(0, 2).map(({ name }) => name)).toEqual(['n1', 'n2']);
    expect(roster.isRemoved(3)).toBe(true);
  });
});
