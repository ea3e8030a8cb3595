// Tests draining a node with `krgadm nodes expel` and `drain`, and the reboots and upgrades that depend on
// draining. Guests (processes that started on another node) go home or to a third node, and the node's own
// migratable processes go to other nodes. The draining node accepts no new processes, and the command reports
// why a process that is locked to its node (`krgcapset --lock`) stays.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, migrateTo, locateProcess } from '../../helpers/migration';
import type { Lab } from '../../helpers/lab';
import { callAgent, waitUntilConnected } from '../../helpers/node-client';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';

let lab: Lab;
beforeAll(async () => {
  lab = await sharedLab();
}, 60_000);
beforeEach(() => waitUntilConnected(lab, ['n1', 'n2', 'n3']));
afterAll(async () => {
  await lab.stop();
});

function failpoint(node: string, name: string): string {
  return join('/proc', String(lab.initPid(node)), 'root/run/krg/failpoints', name);
}

/** Starts `count` copies of a command that executes `sleep` on a node, and returns their PIDs. */
async function startSleepers(node: string, count: number, command: string): Promise<number[]> {
  const started = await lab.exec(node, [
    'bash',
    '-c',
    `for i in $(seq ${count}); do setsid sh -c 'echo $$; exec ${command}' </dev/null 2>/dev/null & done | head -n ${count}`,
  ]);
  const pids = started.stdout.trim().split('\n').map(Number);
  const names = async (): Promise<string[]> => {
    const list = await callAgent(lab, node, (agent) =>
      agent.listProcesses({ pids, withReasons: false, node: 0 }),
    );
    return list.ok ? list.value.processes.map(({ comm }) => comm) : [];
  };
  // Wait until every process has executed sleep, because krgrun itself cannot be migrated.
  await eventually(names, (found) => found.filter((name) => name === 'sleep').length === count);
  return pids;
}

const nodeOf = async (pids: readonly number[]): Promise<string[]> =>
  Promise.all(pids.map((pid) => locateProcess(lab, pid)));
async function killAll(node: string, pids: readonly number[]): Promise<void> {
  await lab.exec(node, ['kill', '-9', ...pids.map(String)]);
  await eventually(
    () => nodeOf(pids),
    (nodes) => nodes.every((name) => name === ''),
  );
}

test("migrates the node's own migratable processes to other nodes and silently leaves the rest", async () => {
  const migratable = await startSleepers('n1', 8, 'krgrun sleep 1000');
  const pinned = await startSleepers('n1', 1, 'sleep 1000');
  const done = await lab.exec('n1', ['krgadm', 'nodes', 'expel']);
  expect(done).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('n1 drained: 8 processes migrated\n') as string,
  });
  const nodes = await nodeOf(migratable);
  expect([...new Set(nodes)].sort()).toEqual(['n2', 'n3']); // even idle processes are spread
  expect(await nodeOf(pinned)).toEqual(['n1']);
  expect(done.stdout).not.toContain(String(pinned[0]));
  const log = await lab.exec('n1', ['krgadm', 'log']);
  expect(log.stdout).toContain('n1 accepts processes again');
  await killAll('n1', [...migratable, ...pinned]);
}, 60_000);

interface Counts {
  readonly guests: number;
  readonly remoteCount: number;
}

test('sends guests home when the drain is requested from another node', async () => {
  const guests = await startSleepers('n1', 3, 'sleep 1000');
  const expelGuests = async (): Promise<string[]> => {
    for (const pid of guests) await migrateTo(lab, pid, 'n2');
    expect(await lab.exec('n3', ['krgadm', 'nodes', 'expel', 'n2'])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('n2 drained: 3 processes migrated\n') as string,
    });
    return nodeOf(guests);
  };
  // Retry, because a drain chooses n3 while n1's load report is outdated or n1 is suspected of failure.
  await eventually(expelGuests, (nodes) => nodes.every((node) => node === 'n1'), 40_000);
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', '--json']),
    (text) => (JSON.parse(text) as Counts[]).every(({ guests, remoteCount }) => guests + remoteCount === 0),
  );
  await killAll('n1', guests);
}, 120_000);

test('reports why a locked process stays, and migrates processes without CAN_MIGRATE with --all', async () => {
  const [locked = 0] = await startSleepers('n1', 1, 'krgrun sleep 1000');
  await lab.exec('n1', ['krgcapset', '--lock', '--pid', String(locked)]);
  const [plain = 0] = await startSleepers('n1', 1, 'sleep 1000');
  const done = await lab.exec('n1', ['krgadm', 'nodes', 'expel', '--all']);
  expect(done.stdout).toMatch(refusalText('locked-by-user', `${locked} (sleep) not migrated: `));
  expect(done.code).toBe(0);
  expect(await nodeOf([locked])).toEqual(['n1']);
  expect((await nodeOf([plain]))[0]).toMatch(/^n[23]$/);
  await killAll('n1', [locked, plain]);
}, 60_000);

test('rejects arrivals and a second drain while draining, and cancels pending migrations on SIGINT', async () => {
  const pids = await startSleepers('n1', 12, 'krgrun sleep 1000');
  const [other = 0] = await startSleepers('n2', 1, 'sleep 1000');
  writeFileSync(failpoint('n1', 'home-prepared'), 'pause');
  const drain = lab.spawn('n1', ['sh', '-c', 'echo $$; exec krgadm nodes expel']);
  await eventually(
    () => Promise.resolve(existsSync(failpoint('n1', 'home-prepared.reached'))),
    (isTrue) => isTrue,
  );
  const refused = await lab.exec('n2', ['migrate', String(other), 'n1']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      refusalStderr('migrate', 'target-not-accepting', 'n1', 'draining'),
    ) as string,
  });
  expect(await lab.exec('n2', ['krgadm', 'nodes', 'expel', 'n1'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'drain-in-progress', 'n1')) as string,
  });
  const toolPid = drain.stdout.split('\n')[0] ?? '';
  await lab.exec('n1', ['kill', '-INT', toolPid]);
  await drain.waitForOutput(/waiting for migrations in progress/);
  rmSync(failpoint('n1', 'home-prepared'));
  const { code, stdout } = await drain.result();
  expect([code, /n1: interrupted, (\d+) processes migrated\n$/.exec(stdout)?.[1]]).toEqual([
    1,
    String((await nodeOf(pids)).filter((node) => node !== 'n1').length),
  ]);
  expect(await nodeOf(pids)).toContain('n1');
  await migrateTo(lab, other, 'n1'); // n1 accepts processes again
  await killAll('n1', pids);
  await killAll('n2', [other]);
}, 60_000);

test('with a deadline, checkpoints a guest that cannot leave, refuses post-copy, and stays blocked', async () => {
  const [free = 0, locked = 0] = await startSleepers('n1', 2, 'sleep 1000');
  for (const pid of [free, locked]) await migrateTo(lab, pid, 'n2');
  await lab.output('n1', ['krgcapset', '--lock', '--pid', String(locked)]);
  const [own = 0] = await startSleepers('n2', 1, 'sleep 1000');
  writeFileSync(failpoint('n1', 'checkpoint-arrived'), 'pause');
  const drain = lab.spawn('n3', ['krgadm', 'nodes', 'drain', 'n2', '--deadline', '10min']);
  await eventually(
    () => Promise.resolve(existsSync(failpoint('n1', 'checkpoint-arrived.reached'))),
    Boolean,
    60_000,
  );
  expect((await lab.exec('n2', ['migrate', '--mode', 'postcopy', String(own), 'n3'])).stderr).toMatch(
    refusalText('mode-unavailable', 'n2 is about to go offline'),
  );
  rmSync(failpoint('n1', 'checkpoint-arrived'));
  const { code, stdout } = await drain.result();
  expect(stdout).toMatch(refusalText('locked-by-user', `${locked} (sleep) checkpointed, but not migrated: `));
  expect(stdout).toContain('n2 not drained: 1 process migrated, 1 checkpointed, 1 remaining\n');
  expect(code).toBe(1);
  expect(await nodeOf([free, locked, own])).toEqual([expect.stringMatching(/^n[13]$/), 'n2', 'n2']);
  expect((await lab.exec('n1', ['migrate', String(free), 'n2'])).stderr).toMatch(
    refusalText('target-blocked'),
  );
  await lab.output('n2', ['krgadm', 'node', 'noblock']);
  await killAll('n1', [free, locked]);
  await killAll('n2', [own]);
  await lab.output('n1', ['checkpoint', '--remove', String(locked)]); // fails if there is no checkpoint
}, 120_000);

test("reports a guest's daemon that has the node as its home, wherever the daemon runs", async () => {
  const script = 'setsid sleep 1000 </dev/null >/dev/null 2>&1 & echo $!';
  const daemon = Number(await lab.output('n1', ['krgrun', '--node', 'n2', 'sh', '-c', script], { cwd: '/' }));
  await eventually(
    () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'comm', '-p', String(daemon)]),
    ({ stdout }) => stdout.trim() === 'sleep',
  );
  const whileOnNode = await lab.exec('n1', ['krgadm', 'nodes', 'expel', '--guests', 'n2']);
  await migrateTo(lab, daemon, 'n3');
  const results = [
    await lab.exec('n1', ['krgadm', 'nodes', 'expel', 'n2']),
    await lab.exec('n1', ['krgadm', 'nodes', 'drain', 'n2', '--deadline', '10min']),
  ];
  await lab.output('n2', ['krgadm', 'node', 'noblock']);
  await lab.output('n1', ['krgkill', '-9', String(daemon)]);
  await eventually(
    () => locateProcess(lab, daemon),
    (node) => node === '',
  );
  expect(whileOnNode).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(
      `${daemon} (sleep) not migrated: the process has detached from its guest\n`,
    ) as string,
  });
  for (const { code, stdout } of results) {
    expect(stdout).toMatch(new RegExp(`^${daemon} .* runs on n3, but this node is its home$`, 'm'));
    expect(code).toBe(1);
  }
}, 120_000);

test('drains guests before a reboot and returns them afterwards, but refuses a reboot that would kill local processes', async () => {
  const guests = await startSleepers('n1', 2, 'krgrun sleep 1000');
  for (const pid of guests) await migrateTo(lab, pid, 'n2');
  const [localPid = 0] = await startSleepers('n2', 1, 'krgrun sleep 1000');
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'reboot', 'n2'])).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(refusalText('reboot-would-kill', 'n2', `${localPid} (sleep)`)) as string,
  });
  await killAll('n2', [localPid]);
  const bootId = await lab.output('n2', ['cat', '/proc/sys/kernel/random/boot_id']);
  const done = await lab.exec('n1', ['krgadm', 'nodes', 'reboot', 'n2'], { timeoutMs: 60_000 });
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(done.stdout).toMatch(
    /\nn2 is rebooting\nn2 is back after \d+ s\n(\d+ \(sleep\) migrated back to n2\n){2}$/,
  );
  expect(await lab.output('n2', ['cat', '/proc/sys/kernel/random/boot_id'])).not.toBe(bootId);
  expect(await nodeOf(guests)).toEqual(['n2', 'n2']);
  await killAll('n1', guests);
}, 60_000);

test('upgrades one node at a time, the local node last, and stops at the first failure', async () => {
  const [guest = 0] = await startSleepers('n1', 1, 'krgrun sleep 1000');
  await migrateTo(lab, guest, 'n2');
  await lab.exec('n3', ['touch', '/run/reboot-required']);
  const upgrade = (command: string, ...options: string[]): ReturnType<Lab['exec']> =>
    lab.exec('n1', ['krgadm', 'cluster', 'upgrade', '--command', command, ...options], { timeoutMs: 60_000 });
  const upgrading = upgrade(
    'readlink /run/krg/node; [ ! -e /run/reboot-required ] || { touch /run/upgrade-started; until [ -e /run/renewed ]; do sleep 0.1; done; sleep 2; }',
  );
  await eventually(
    () => lab.exec('n3', ['test', '-e', '/run/upgrade-started']),
    ({ code }) => code === 0,
    60_000,
  );
  await lab.output('n3', ['sh', '-c', 'kill $(pgrep -P 1 -x krgd) && touch /run/renewed']); // Restart the agent, as installing a new version of krg does.
  const done = await upgrading;
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(done.stdout).toMatch(
    new RegExp(
      `^n2:\n${guest} .* migrated to n[13]\nn2\n${guest} .* migrated back to n2\nn3:\nn3\nn3 is rebooting\nn3 is back .*\nn1:\nn1\ndone: n2, n3, n1\n$`,
    ),
  );
  expect(await upgrade('test $(readlink /run/krg/node) != n3', '--nodes', '1,3')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /^krgadm: .* status 1 on n3\b.*\[upgrade-command-failed\]\nkrgadm: done: none; failed: n3; not started: n1\n$/,
    ) as string,
  });
  expect(await upgrade('true', '--reboot', '--nodes', 'n1')).toMatchObject({
    code: 1,
    stdout: 'n1:\ndone: n1\n',
    stderr: expect.stringMatching(refusalText('reboot-own-node', 'krgadm nodes reboot n1')) as string,
  });
  await killAll('n1', [guest]);
}, 90_000);

test("finishes the current node's upgrade after the administrator's connection is lost", async () => {
  const command = 'echo started; until [ -e /run/go ]; do sleep 0.1; done; echo ended';
  const upgrading = lab.spawn('n1', [
    'sh',
    '-c',
    'krgadm cluster upgrade --nodes 2,3 --command "$0" & echo "pid $!"; wait $!',
    command,
  ]);
  const [, krgadm = ''] = await upgrading.waitForOutput(/^pid (\d+)$/m);
  await upgrading.waitForOutput(/^started$/m, 40_000);
  await lab.output('n1', ['kill', '-HUP', krgadm]);
  await eventually(
    () => lab.exec('n1', ['cat', '/var/log/krgadm.log']),
    ({ stdout }) => stdout.includes('terminal disconnected'),
  );
  await lab.output('n2', ['touch', '/run/go']);
  expect((await upgrading.result()).code).toBe(1);
  expect(await lab.output('n1', ['cat', '/var/log/krgadm.log'])).toMatch(
    /^\S+ terminal disconnected; .*\nended\nkrgadm: done: n2; not started: n3$/,
  );
}, 90_000);
