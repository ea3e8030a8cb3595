// Tests node sets: the lists of nodes on which a user allows or forbids a process to run. The tests set the
// lists at launch (krgrun --allow and --deny) and later (krgadm allow and deny). The lists must be inherited
// by children, follow the process through migrations, survive agent restarts, and be respected by launches,
// manual migrations and drains.
import { connectTo } from '../../helpers/node-client';
import { CrashLab } from '../../helpers/crash-lab';
import { eventually, PRINT_NODE } from '../../helpers/migration';
import { refusalLike, refusalText, refusalTranscript } from '../../helpers/refusal-matchers';
import { nodeStates } from '../../helpers/node-states';

const crashLab = new CrashLab();
let started: number[] = [];

beforeAll(async () => {
  await crashLab.ensureReady();
  await startBalancing();
}, 120_000);
afterEach(async () => {
  crashLab.releaseAll();
  await crashLab.shell('n1').run(`krgadm scheduler set policy=default; kill -9 ${started.join(' ')}`);
  started = [];
  await startBalancing();
});
afterAll(() => crashLab.stop(), 60_000);

/**
 * Enables load balancing on all nodes. Retries, because a node may not respond in time when the test machine
 * is busy.
 */
async function startBalancing(): Promise<void> {
  await eventually(
    () => crashLab.shell('n1').run('krgadm cluster start 2>&1'),
    (text) => text === 'Starting cluster... done',
  );
}

const run = (node: string, command: string): Promise<string> =>
  crashLab.shell(node).run(`( ${command} ) 2>&1; echo "[$?]"`);
/**
 * Runs a command on n1 that launches a program which is allowed only on other nodes. Retries while no allowed
 * node accepts the program, because a node that is briefly suspected of failure accepts nothing.
 */
const runRemotely = (command: string): Promise<string> =>
  eventually(
    () => run('n1', command),
    (text) => !text.includes('no allowed node can accept the program now'),
  );
const listPlacement = async (pid: number): Promise<string> =>
  (await crashLab.shell('n1').run(`krgps --no-headers -o node,allow,deny -p ${pid}`)).replaceAll(/ +/g, ' ');

/** Waits until a process has been evicted to `node`, and its migration has ended. */
async function waitUntilOnNode(pid: number, node: string): Promise<void> {
  await eventually(
    () => listPlacement(pid),
    (text) => text.startsWith(`${node} `),
  );
  // A request for the same target waits for a migration in progress, and otherwise does nothing.
  expect(await run('n1', `migrate ${pid} ${node}`)).toBe('[0]');
}

/**
 * Starts a command on n1 with the given krgrun options, and returns the PID once krgrun has executed the
 * command.
 */
async function start(options: string, command = 'sleep 1000'): Promise<number> {
  const pid = Number(
    await crashLab
      .shell('n1')
      .run(`setsid krgrun ${options} ${command} < /dev/null > /dev/null 2>&1 & echo $!`),
  );
  started.push(pid);
  await eventually(
    () => crashLab.shell('n1').run(`krgps --no-headers -o comm -p ${pid}`),
    (comm) => comm === command.split(' ')[0],
  );
  return pid;
}

test('launches a program only on an allowed node, even with automatic placement turned off', async () => {
  expect(await runRemotely(`krgrun --deny n1,3 ${PRINT_NODE}`)).toBe('n2\n[0]');
  await crashLab.shell('n1').run('krgadm scheduler set policy=none; krgadm cluster stop --stay');
  expect(await runRemotely(`krgrun --allow n3 ${PRINT_NODE}`)).toBe('n3\n[0]');
  expect(await run('n1', `krgrun --allow n1,n2 ${PRINT_NODE}`)).toBe('n1\n[0]');
  // A remote launch cannot create the IPC namespace that --ipc requests, so krgrun itself migrates before it
  // executes the program.
  expect(await runRemotely(`krgrun --ipc --allow n2 ${PRINT_NODE}`)).toBe('n2\n[0]');
});

test.each([
  ['--deny n9 true', 2, refusalText('unknown-node-name', '--deny n9', '"n9"', '1 (n1), 2 (n2), 3 (n3)')],
  ['--allow n2 --deny 2 true', 2, refusalText('empty-node-set')],
  [
    '--node n2 --deny n2 true',
    2,
    refusalText('placement-contradicts-node-sets', '--node n2', 'n2', 'denies n2'),
  ],
  ['--allow', 2, '--allow requires a list of nodes such as n2,n3, or all; see krgrun --help'],
  ['--deny n1 krgrun --home true', 0, ''],
  [
    '--home --allow n1 krgrun --node n2 true',
    1,
    refusalText('placement-denied-by-node-sets', '--node n2', 'n2', 'allows only n1'),
  ],
])('validates the node sets in krgrun %s', async (options, code, message) => {
  const output = await runRemotely(`krgrun ${options}`);
  if (typeof message === 'string')
    expect(output).toBe(`${message === '' ? '' : `krgrun: ${message}\n`}[${code}]`);
  else expect(output).toMatch(new RegExp(`^krgrun: .*${message.source}\n\\[${code}\\]$`));
});

test("keeps a child's node set across a checkpoint and restart", async () => {
  const pid = await start('--home', `sh -c 'sleep 1000 & wait'`);
  const child = await eventually(
    () => crashLab.shell('n1').run(`pgrep -xP ${pid} sleep`),
    (found) => found !== '',
  );
  started.push(Number(child));
  const checkpointed = await run('n1', `krgadm deny ${child} n2 && checkpoint --kill ${pid}`);
  expect(checkpointed).toMatch(/\[0\]$/);
  await run(
    'n1',
    `while [ -e /proc/${pid} ] || [ -e /proc/${child} ]; do sleep 0.05; done
    setsid restart ${pid} </dev/null >/dev/null 2>&1 &`,
  );
  await eventually(
    () => listPlacement(Number(child)),
    (text) => text.endsWith(' n2'),
  );
});

test('refuses to launch a program when none of its allowed nodes is up', async () => {
  await crashLab.lab.kill('n3');
  await eventually(
    () => crashLab.shell('n1').run('krgadm nodes'),
    (text) => nodeStates(text).includes('3:unreachable'),
  );
  expect(await run('n1', 'krgrun --allow n3 echo began')).toMatch(
    /^krgrun: (no allowed node can accept the program now: the user allows only n3.*|.*n3.*)\n\[1\]$/,
  );
  await crashLab.boot('n3');
});

test('keeps node sets across migration, fork and agent restart, and enforces them on manual migrations', async () => {
  const pid = await start('--home --allow n1,n2 --deny 3', "bash -c 'sleep 1001 & wait'");
  const child = Number(
    await eventually(
      () => crashLab.shell('n1').run(`pgrep -P ${pid} sleep`),
      (found) => found !== '',
    ),
  );
  expect(await crashLab.shell('n1').run(`migrate ${pid} n2`)).toBe('');
  expect([await listPlacement(pid), await listPlacement(child)]).toEqual(['n2 n1,n2 n3', 'n2 n1,n2 n3']);
  expect(await run('n1', `migrate ${pid} n3`)).toMatch(
    refusalTranscript(
      'migrate',
      'node-not-allowed',
      pid,
      'n3',
      'only n1, n2 and denies n3',
      `krgadm deny ${pid} none`,
    ),
  );
  const oldAgentPid = await crashLab.killAgent('n2');
  await crashLab.waitForAgentRestart('n2', oldAgentPid);
  expect(await run('n3', `migrate ${pid} n3`)).toMatch(
    refusalTranscript('migrate', 'node-not-allowed', pid, 'n3'),
  );
  expect(await crashLab.shell('n3').run(`krgadm why ${pid}`)).toContain(
    'The user of the process allows only n1, n2 and denies n3.',
  );
  // Restrict only the child. The restriction applies to the whole process tree, which migrates together.
  expect(await run('n3', `krgadm allow ${child} n2`)).toBe('[0]');
  expect(await run('n1', `migrate ${pid} home`)).toMatch(
    refusalTranscript(
      'migrate',
      'node-not-allowed',
      `${child} (sleep)`,
      'n1',
      'only n2 and denies n3',
      `krgadm allow ${child} all`,
    ),
  );
  expect(
    await run(
      'n1',
      `krgadm allow ${child} all; krgadm deny ${child} none; krgadm allow ${pid} all; krgadm deny ${pid} none; migrate ${pid} n3`,
    ),
  ).toBe('[0]');
  expect(await listPlacement(pid)).toBe('n3 all none');
});

test('evicts idle and busy processes from a newly forbidden home or remote node, even with policy "none"', async () => {
  await crashLab.shell('n1').run('krgadm scheduler set policy=none');
  const asleep = await start('--home');
  const busy = await start('--home', "awk 'BEGIN { while (1) n++ }'");
  for (const pid of [asleep, busy]) {
    expect(await run('n3', `krgadm deny ${pid} n1,n3`)).toMatch(
      /\) is on n1, where it is no longer allowed to run; it will migrate as soon as possible\n\[0\]$/,
    );
    await waitUntilOnNode(pid, 'n2');
    expect(await run('n3', `krgadm allow ${pid} n3; krgadm deny ${pid} none`)).toMatch(
      refusalText('empty-node-set'),
    ); // n3 is still denied when the first command runs, so allowing only n3 would leave no node.
    await run('n3', `krgadm deny ${pid} none; krgadm allow ${pid} 3`);
    await waitUntilOnNode(pid, 'n3');
  }
  expect(await crashLab.shell('n1').run('krgadm log --all')).toMatch(
    /n1 decision \d+ \(sleep\) may not run on n1 because of its node sets, so it migrates to n2/,
  );
});

test('does not evict a process without CAN_MIGRATE, and tells the user to migrate it manually', async () => {
  const plain = Number(
    await crashLab
      .shell('n1')
      .run(
        'setsid sleep 1000 < /dev/null > /dev/null 2>&1 & echo $!; until [ "$(cat /proc/$!/comm)" = sleep ]; do :; done',
      ),
  );
  started.push(plain);
  expect(await run('n1', `krgadm deny ${plain} n1`)).toBe(
    `${plain} (sleep) is on n1, where it is no longer allowed to run; it lacks CAN_MIGRATE, so migrate it manually\n[0]`,
  );
  expect(
    await run(
      'n1',
      `krgcapset -k ${plain} -l; migrate ${plain} n1; krgcapset -k ${plain} -u; migrate ${plain} n1`,
    ),
    // The process is already on n1, so the request is a no-op that neither the lock nor the node set forbids.
  ).toBe('[0]');
  await run('n1', `krgadm allow ${plain} 2`);
  await eventually(
    () => run('n1', `migrate ${plain} balance`),
    (text) => text.endsWith('[0]'),
  ); // Retry, because a node is not chosen while it is suspected of failure.
  expect(await listPlacement(plain)).toBe('n2 n2 n1');
});

test('respects node sets during a drain, and leaves a process that is allowed on no other node', async () => {
  const third = await start('--home --deny n2');
  const only = await start('--home --allow n1');
  // Retry, because a drain does not choose n3 while n3's load report is outdated or n3 is suspected of failure.
  const done = await eventually(
    () => run('n2', 'krgadm nodes expel n1'),
    (text) => !text.includes(`${third} (sleep) not migrated: no other node is accepting`),
  );
  expect(done).toContain(`${third} (sleep) migrated to n3\n`);
  expect(done).toContain(`${only} (sleep) not migrated: no other node is allowed: its user allows only n1\n`);
  // The counts vary, because programs of earlier tests may still be running.
  expect(done).toMatch(/\nn1: \d+ process(es)? migrated, \d+ not migratable\n\[0\]$/);
});

test('refuses to change the node sets of a process that is being migrated', async () => {
  const pid = await start('--home');
  crashLab.arm('n1', 'home-restored');
  const migration = run('n3', `migrate ${pid} n2`);
  await eventually(
    () => Promise.resolve(crashLab.isReached('n1', 'home-restored')),
    (isTrue) => isTrue,
  );
  expect(await run('n1', `krgadm deny ${pid} n2`)).toMatch(
    refusalTranscript('krgadm', 'migration-in-progress', pid),
  );
  crashLab.disarm('n1', 'home-restored');
  expect(await migration).toBe('[0]');
  expect(await listPlacement(pid)).toBe('n2 all none');
});

test('accepts numeric node IDs in a request to the agent, and rejects an unknown ID', async () => {
  const pid = await start('--home');
  const agent = connectTo(crashLab.lab, 'n2');
  try {
    expect(await agent.capabilities({ pid, changes: [{ set: 'deny', spec: '9' }] })).toMatchObject({
      ok: false,
      error: refusalLike('unknown-node-argument', 9),
    });
    expect(
      await agent.capabilities({
        pid,
        changes: [
          { set: 'deny', spec: '2' },
          { set: 'lock', spec: 'on' },
        ],
      }),
    ).toMatchObject({ ok: true, value: { note: '' } });
  } finally {
    agent.close();
  }
  expect(await listPlacement(pid)).toBe('n1 all n2');
  expect(await run('n1', `migrate ${pid} n3`)).toMatch(refusalText('locked-by-user'));
});
