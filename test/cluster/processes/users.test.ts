// Tests what users other than root may do and see, from every node.
import { decodeControl } from '../../../agent/platform/wire/control';
import { FRAME, HEADER_BYTES } from '../../../agent/platform/wire/frames';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { formatRefusal, refusal } from '../../../proto/errors';
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { withLab, type Lab } from '../../helpers/lab';
import { eventually, scratchDirectory, locateProcess } from '../../helpers/migration';
import { waitUntilConnected } from '../../helpers/node-client';
import type { CommandResult, TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { RUN_HERE_HEX, runFrame } from '../../helpers/run-options';
import { fileRequest } from '../../helpers/view-requests';

const OWNER = 51_000;
const OTHER = 51_001;
const CALLS = join(__dirname, '../../helpers/local-calls.cjs');
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await sharedLab();
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const denied = (error: string): string => `no: ${refusal('agent-call-denied', { error }).message}`;

const asUser = (uid: number, script: string): string[] =>
  uid === 0
    ? ['bash', '-c', script]
    : ['setpriv', '--reuid', String(uid), '--regid', String(uid), '--clear-groups', 'bash', '-c', script];
const shell = async (node: string, uid: number, script: string): Promise<CommandResult> =>
  lab.exec(node, asUser(uid, script), { cwd: '/' });

async function start(node: string, uid: number, script: string): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn(node, asUser(uid, `cd /; ${script}`), { stdin: '' });
  return { run, pid: Number((await run.waitForOutput(/^(\d+)$/m))[1]) };
}

/**
 * Expected replies to the membership calls for a user other than root. These calls also fail for root here,
 * because this cluster's nodes are listed statically in each node's configuration.
 */
const MEMBERSHIP = {
  CreateToken: denied('only root may add nodes'),
  ListTokens: denied('only root may list join tokens'),
  RevokeToken: denied('only root may revoke a token'),
  Remove: denied('only root may remove a node'),
};

const LOOP = `krgrun --home bash -c 'echo $$; while :; do :; done'`;
const REMOTE_LOOP = `SECRET=told exec krgrun --node n2 bash -c 'echo $$; while :; do :; done'`;

test('authorizes each agent call for root, the owner and another user, and ignores a claim to be root', async () => {
  const { run, pid } = await start('n1', OWNER, LOOP);
  // AwaitExit blocks for an authorized caller, so a short timeout is enough. An unauthorized caller gets a
  // long timeout, so that the refusal arrives in time.
  const callAllAs = async (uid: number): Promise<Record<string, string>> => {
    const awaitMs = uid === OTHER ? 20_000 : 1500;
    const { stdout } = await shell('n2', uid, `node ${CALLS} ${pid} ${awaitMs}`);
    return JSON.parse(stdout) as Record<string, string>;
  };
  const allowedForAll = {
    ListProcesses: 'yes',
    Nodes: 'yes',
    Log: 'yes',
    History: 'yes',
    Watch: 'yes',
    Why: 'yes',
    Config: 'yes',
    'Scheduler, to look': 'yes',
    'Capabilities, to look': 'yes',
  };
  const processes = {
    'Capabilities, to change': 'yes',
    Migrate: expect.stringMatching(/^yes, but /) as string,
    Destinations: 'yes',
    'Control, a signal': 'yes',
    'Control, a priority': 'yes',
    AwaitExit: 'yes',
  };
  const rootOnly = {
    'Scheduler, to change': denied('only root may change scheduler settings'),
    Balance: denied('only root may switch automatic migration on or off'),
    Drain: denied('only root may drain a node'),
    Power: denied('only root may power off or reboot nodes'),
    ...MEMBERSHIP,
  };
  const refused = `no: ${refusal('process-not-permitted', { pid }).message}`;
  const allowedButFailed: unknown = expect.stringMatching(/^yes, but /);
  const refusedForOthers = {
    'Capabilities, to change': refused,
    Migrate: refused,
    Destinations: `no: ${formatRefusal(refusal('process-not-permitted', { pid }))}`,
    'Control, a signal': 'no: errno 1',
    'Control, a priority': 'no: errno 1',
    AwaitExit: `no: ${refusal('wait-not-permitted', { pid }).message}`,
  };
  const [root, owner, other] = await Promise.all([callAllAs(0), callAllAs(OWNER), callAllAs(OTHER)]);
  expect(root).toEqual({
    ...allowedForAll,
    ...processes,
    'Scheduler, to change': 'yes',
    Balance: 'yes',
    Drain: allowedButFailed,
    Power: allowedButFailed,
    CreateToken: allowedButFailed,
    ListTokens: allowedButFailed,
    RevokeToken: allowedButFailed,
    Remove: allowedButFailed,
  });
  expect(owner).toEqual({ ...allowedForAll, ...processes, ...rootOnly });
  expect(other).toEqual({ ...allowedForAll, ...refusedForOthers, ...rootOnly });
  expect((await shell('n3', OWNER, `krgkill ${pid}`)).code).toBe(0);
  expect((await run.result()).code).toBe(143);
});

describe('a program that a user starts on another node', () => {
  let remote: { run: TestProcess; pid: number };
  beforeAll(async () => {
    remote = await start('n1', OWNER, REMOTE_LOOP);
  });

  test('is visible to all users on all nodes, with the right owner', async () => {
    expect(await locateProcess(lab, remote.pid, 'n3')).toBe('n2');
    for (const uid of [OWNER, OTHER])
      expect(
        (await shell('n3', uid, `krgps --no-headers -p ${remote.pid} -o pid,node,uid`)).stdout
          .trim()
          .split(/\s+/),
      ).toEqual([String(remote.pid), 'n2', String(OWNER)]);
    expect((await shell('n3', OTHER, 'krgtop -b -n1 -w 200')).stdout).toMatch(
      new RegExp(`^ *${remote.pid} ${OWNER} `, 'm'),
    );
    expect((await shell('n1', OTHER, `krgpgrep -u ${OWNER} bash`)).stdout).toBe(`${remote.pid}\n`);
    expect((await shell('n1', OTHER, 'krgpstree -p')).stdout).toContain(`bash(${remote.pid})`);
  });

  test('cannot be controlled by another user', async () => {
    const notPermitted = formatRefusal(refusal('process-not-permitted', { pid: remote.pid }));
    const rootOnly = (error: string): string => formatRefusal(refusal('agent-call-denied', { error }));
    const refusals: Readonly<Record<string, string>> = {
      'migrate PID n3': `migrate: ${notPermitted}`,
      'krgkill PID': 'krgkill: (PID): Operation not permitted',
      'krgrenice 5 PID': 'krgrenice: failed to set priority for PID (process ID): Operation not permitted',
      'krgwait PID': `krgwait: ${formatRefusal(refusal('wait-not-permitted', { pid: remote.pid }))}`,
      'krgcapset -k PID -l': `krgcapset: ${notPermitted}`,
      'krgadm allow PID n2': `krgadm: ${notPermitted}`,
      'krgadm scheduler set policy=none': `krgadm: ${rootOnly('only root may change scheduler settings')}`,
      'krgadm nodes expel n2': `krgadm: ${rootOnly('only root may drain a node')}`,
      'mosctl block n2': `mosctl: ${rootOnly('only root may change scheduler settings')}`,
    };
    const withPid = (text: string): string => text.replaceAll('PID', String(remote.pid));
    const script = Object.keys(refusals)
      .map((command) => `said=$(${withPid(command)} 2>&1); echo "$? $said"`)
      .join('\n');
    expect((await shell('n3', OTHER, script)).stdout.trim().split('\n')).toEqual(
      Object.values(refusals).map((message) => `1 ${withPid(message)}`),
    );
  });

  test('shows its environment and open files only to its owner and root, also on other nodes', async () => {
    const reported = async (uid: number): Promise<string> => {
      const { stdout } = await shell(
        'n3',
        uid,
        `krgps e -p ${remote.pid}; tr '\\0' '\\n' </run/krg/proc/${remote.pid}/environ; ls /run/krg/proc/${remote.pid}/fd`,
      );
      return stdout;
    };
    // n3 waits only 1 s for n2's files, so repeat each reading until n2 has answered.
    for (const uid of [0, OWNER])
      await eventually(
        () => reported(uid),
        (text) => text.match(/SECRET=told|^0$/gm)?.join() === 'SECRET=told,SECRET=told,0',
      );
    expect((await reported(OTHER)).match(/SECRET|^0$/gm)).toBeNull();
    const probeScript = `python3 -c '
import socket
s = socket.socket(socket.AF_UNIX); s.connect("/run/krg/view.sock"); s.sendall(${fileRequest(2, remote.pid, 'environ')})
print(s.recv(7, socket.MSG_WAITALL)[6])'`; // the first field of the ViewFile
    // 113 is EHOSTUNREACH, the error after that timeout.
    const probe = (uid: number): Promise<string> =>
      eventually(
        async () => (await shell('n3', uid, probeScript)).stdout,
        (error) => error !== '113\n',
      );
    expect(await probe(OTHER)).toBe('13\n'); // EACCES
    expect(await probe(OWNER)).toBe('0\n');
  });

  test('can be killed by its owner from any node, and its parent gets the exit status', async () => {
    const waiting = shell('n2', OWNER, `krgwait ${remote.pid}`);
    expect((await shell('n3', OWNER, `krgrenice 5 ${remote.pid} && krgkill ${remote.pid}`)).code).toBe(0);
    expect((await remote.run.result()).code).toBe(143);
    expect([143, 127]).toContain((await waiting).code); // 127 if krgwait started too late
  });
});

test('gives a remote program exactly the credentials and limits that it would have locally', async () => {
  const program = join(scratch.path, 'rights.sh');
  writeFileSync(
    program,
    '#!/bin/bash\nid; grep -E "^(Uid|Gid|Groups|Cap|NoNewPrivs)" /proc/self/status; umask; ulimit -a; nice; pwd; touch "$0" 2>&1; touch /root/krg 2>&1; ls /root/krg 2>&1\n',
    { mode: 0o755 },
  );
  const prefix = `cd ${scratch.path}; umask 027; ulimit -n 777; exec nice -n 3 setpriv --reuid ${OWNER} --regid ${OTHER} --groups 4,27,${OTHER} --bounding-set -sys_time --no-new-privs`;
  const [localResult, remoteResult] = await Promise.all([
    lab.exec('n1', ['bash', '-c', `${prefix} ${program}`]),
    lab.exec('n1', ['bash', '-c', `${prefix} krgrun --node n2 ${program}`]),
  ]);
  expect(localResult.stdout).toContain(`uid=${OWNER}`);
  expect(remoteResult).toEqual(localResult);
});

test('grants capabilities only to the caller when a client impersonates krgrun', async () => {
  const { run, pid } = await start('n1', OWNER, `bash -c 'echo $$; while :; do :; done'`);
  const forged = `python3 -c '
import os, socket, subprocess
s = socket.socket(socket.AF_UNIX); s.connect("/run/krg/run.sock"); s.sendall(bytes.fromhex("${runFrame({ pid: Number(pid), connection: 3, locked: true }).toString('hex')}"))
print(s.recv(999).hex(), flush=True); subprocess.run(["krgcapset", "-s", "-k", str(os.getpid())])'`;
  const sets = (text: string): string | undefined => /^Effective Capabilities: (\d+)$/m.exec(text)?.[1];
  const reported = (await shell('n1', OTHER, forged)).stdout;
  expect(reported.split('\n')[0]).toBe(RUN_HERE_HEX);
  expect(sets(reported)).not.toBe('01');
  expect(sets((await shell('n1', OTHER, `krgcapset -s -k ${pid}`)).stdout)).toBe('01');
  expect((await shell('n1', OWNER, `kill ${pid}`)).code).toBe(0);
  await run.result();
});

test('runs a krgrun command locally while no agent is reachable, and lets the next agent migrate it', async () => {
  const remote = 'mv /run/krg/run.sock /run/krg/away.sock';
  const back = 'mv /run/krg/away.sock /run/krg/run.sock';
  const canMigrate = async (pid: number): Promise<boolean> =>
    /^Effective Capabilities: 07$/m.test((await shell('n1', 0, `krgcapset -s -k ${pid}`)).stdout);
  const setuidRoot = join(scratch.path, 'rooted'); // setuid root, like sudo
  await shell('n1', 0, `cp $(which setpriv) ${setuidRoot} && chmod 4755 ${setuidRoot} && ${remote}`);
  try {
    const refused = await shell('n1', OWNER, 'krgrun --node n2 hostname');
    expect(refused).toMatchObject({ code: 1, stdout: '' });
    expect(refused.stderr).toMatch(/^krgrun: --node requires the local agent: krgd is not running/);
    const commandLine = `bash -c 'ps -o comm= --ppid $$; env -u _ | sort; cat; id -u; exit 7'`;
    const [plain, early] = await Promise.all(
      ['', 'krgrun '].map((prefix) => shell('n1', OWNER, `echo input | ${prefix}${commandLine}`)),
    );
    expect(early).toEqual(plain);
    expect(early).toMatchObject({ code: 7 });
    expect((await shell('n1', 0, 'echo | SHELL=/bin/sh krgsh; echo $?')).stdout).toBe('0\n');
    const loop = await start(
      'n1',
      OWNER,
      `krgrun bash -c 'sleep 1000 & ${setuidRoot} --reuid 0 --regid 0 --clear-groups sleep 1001 & echo $$; wait; while :; do :; done'`,
    );
    // A krgrun that found no agent keeps trying to register its command with a RUN_LATE request. OTHER forges
    // that request for a process that belongs to OWNER.
    const late = runFrame({ pid: loop.pid, locked: true }, FRAME.runLate);
    const forged = `python3 -c '
import socket
s = socket.socket(socket.AF_UNIX); s.connect("/run/krg/away.sock"); s.sendall(bytes.fromhex("${late.toString('hex')}"))
print(s.recv(999).hex(), end="")'`;
    const reply = Buffer.from((await shell('n1', OTHER, forged)).stdout, 'hex');
    expect(decodeControl('RunRefusal', reply.subarray(HEADER_BYTES))).toEqual({
      exitCode: 1,
      message: expect.stringContaining('[unregistered-process-not-found]'),
    });
    expect(await canMigrate(loop.pid)).toBe(false);
    const hog = await exhaustConnections(OWNER);
    await shell('n1', 0, back);
    // During this pause krgrun retries, and the agent rejects it for exceeding the user's connection limit.
    await pause(2000);
    expect(await canMigrate(loop.pid)).toBe(false);
    hog.stdin.end();
    await eventually(
      () => canMigrate(loop.pid),
      (isAllowed) => isAllowed,
    );
    const childOf = async (uid: number): Promise<number> =>
      Number((await shell('n1', OWNER, `pgrep -U ${uid} -P ${loop.pid}`)).stdout);
    const [child, rootOnly] = [await childOf(OWNER), await childOf(0)];
    expect([await canMigrate(child), await canMigrate(rootOnly)]).toEqual([true, false]);
    await shell('n1', 0, `kill ${rootOnly}`);
    await eventually(
      () => childOf(0),
      (none) => none === 0,
    );
    await eventually(
      async () => (await shell('n1', OWNER, 'pgrep -u $UID krgrun')).stdout,
      (left) => left === '',
    );
    expect(await shell('n1', OWNER, `migrate ${loop.pid} n2`)).toMatchObject({ code: 0, stderr: '' });
    await shell('n1', OWNER, `kill ${child} ${loop.pid}`);
    await loop.run.result();
  } finally {
    await shell('n1', 0, `[ -e /run/krg/run.sock ] || ${back}`);
  }
});

// Opens more connections to the agent than one user may have. When the agent closes the last connection, the
// agent has counted all the others.
async function exhaustConnections(uid: number): Promise<TestProcess> {
  const script = `cd /; python3 -c '
import socket, sys
held = []
for i in range(66):
    s = socket.socket(socket.AF_UNIX); s.connect("/run/krg/view.sock"); held.append(s)
s.recv(1); print("hoarded", flush=True); sys.stdin.read()'`;
  const hog = lab.spawn('n1', asUser(uid, script));
  await hog.waitForOutput(/hoarded/);
  return hog;
}

test('rejects a user with too many connections, without affecting other users', async () => {
  const hog = await exhaustConnections(OTHER);
  expect(await shell('n1', OTHER, 'krgadm nodes status')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`user ${OTHER} has 64 connections to this node's agent`) as string,
  });
  expect(await shell('n1', OTHER, 'krgrun true')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('has 64 connections') as string,
  });
  expect((await shell('n1', OWNER, 'krgadm nodes status && krgrun --home true')).code).toBe(0);
  hog.stdin.end();
  await hog.result();
  await eventually(
    async () => (await shell('n1', OTHER, 'krgadm nodes status')).code,
    (code) => code === 0,
  );
});

test('restarts krg-listener and the agent when they are killed', async () => {
  for (const program of ['krg-listener', 'node']) {
    await lab.exec('n3', [
      'bash',
      '-c',
      `for p in /proc/[0-9]*; do read -r name <$p/comm; [ "$name" = ${program} ] && kill -9 \${p##*/}; done 2>/dev/null; true`,
    ]);
    await eventually(
      async () => (await shell('n3', OTHER, 'krgadm nodes status && krgps -ef && krgrun --home true')).code,
      (code) => code === 0,
    );
  }
  await waitUntilConnected(lab, ['n1', 'n2', 'n3']); // for the next test
});

test('lets only the owner migrate a program, and preserves its credentials and limits', async () => {
  const printCredentials = 'grep -E "^(Uid|Gid|Groups|Cap|NoNewPrivs)" /proc/self/status; nice; ulimit -n';
  // Wrap CRIU on n2 to record its Linux capabilities. They must be minimal, because the user could take
  // control of a restored thread before the thread has dropped them.
  const onN2 = join('/proc', String(lab.initPid('n2')), 'root');
  const [reported, criu] = ['/tmp/told', '/tmp/criu'];
  const command = /command = "(.*)"/.exec(await lab.output('n2', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  writeFileSync(join(onN2, reported), '');
  chmodSync(join(onN2, reported), 0o666);
  writeFileSync(
    join(onN2, criu),
    `#!/bin/sh\ngrep CapPrm /proc/self/status >${reported}\nexec ${command} "$@"\n`,
    {
      mode: 0o755,
    },
  );
  const failpoint = join(onN2, 'run/krg/failpoints/criu-restore');
  writeFileSync(failpoint, `KRG_CRIU_COMMAND=${criu}`);
  const run = lab.spawn('n1', [
    'nice',
    '-n',
    '-5',
    'setpriv',
    '--bounding-set',
    '-sys_time',
    '--reuid',
    String(OWNER),
    '--regid',
    String(OWNER),
    '--groups',
    `${OWNER},27`,
    'bash',
    '-c',
    `cd /; ulimit -n 500; echo $$; ${printCredentials}; read; ${printCredentials}; while :; do :; done`,
  ]);
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  const [before = ''] = await run.waitForOutput(/Uid[^]*?\n500\n/);
  expect(await shell('n3', OTHER, `migrate ${pid} n2`)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('migrate', 'process-not-permitted', pid)) as string,
  });
  expect(await shell('n3', OWNER, `migrate ${pid} n2`)).toMatchObject({ code: 0, stderr: '' });
  rmSync(failpoint);
  // CAP_CHECKPOINT_RESTORE and CAP_WAKE_ALARM, plus CAP_SYS_ADMIN and CAP_SYS_CHROOT until CRIU has entered
  // the sandbox (the namespaces in which the program sees its home node's files).
  expect(readFileSync(join(onN2, reported), 'latin1')).toBe('CapPrm:\t0000010800240000\n');
  expect(await locateProcess(lab, pid, 'n3')).toBe('n2');
  expect((await shell('n3', OWNER, `krgps --no-headers -p ${pid} -o uid`)).stdout.trim()).toBe(String(OWNER));
  run.stdin.write('\n');
  expect((await run.waitForOutput(/500\n(Uid[^]*?\n500\n)/))[1]).toBe(before);
  expect(
    await shell('n3', OWNER, `migrate ${pid} n3 && migrate ${pid} home && krgkill ${pid}`),
  ).toMatchObject({ code: 0, stderr: '' });
  expect((await run.result()).code).toBe(143);
});

test("keeps a user's session leader attached to a root-owned terminal across migrations", async () => {
  const program = `echo $$; read line; ps -o tty= -p $$ | tr -d " "; echo $line >/dev/tty`;
  const run = lab.spawn('n1', [
    'script',
    '-qec',
    `exec ${asUser(OWNER, '').slice(0, -3).join(' ')} bash -c '${program}'`,
    '/dev/null',
  ]);
  const pid = Number((await run.waitForOutput(/^(\d+)\r?\n/))[1]);
  for (const node of ['n2', 'n3'])
    expect(await shell('n1', OWNER, `migrate ${pid} ${node}`)).toMatchObject({ code: 0 });
  run.stdin.write('hello\n');
  await run.waitForOutput(/pts\/\d+\s+hello/);
  await run.result();
});

test('keeps a program writing to a log that root opened in a directory that its user cannot enter', () =>
  // This test needs shared disks. The program could not migrate if its home node served its files, because
  // the user has no permission to reach the working directory.
  withLab({ nodes: 3, disks: 'shared' }, async (sharing) => {
    const restricted = join(scratch.path, 'closed');
    const log = join(restricted, 'log');
    const userDirectory = join(restricted, 'own');
    mkdirSync(restricted, { mode: 0o700 });
    mkdirSync(userDirectory);
    chownSync(userDirectory, OWNER, OWNER);
    const lines = 'echo $$; while read line; do echo $line >&5; done';
    const program = asUser(OWNER, lines).map((word) => `'${word}'`);
    const run = sharing.spawn('n1', ['bash', '-c', `exec ${program.join(' ')} 5>>../log`], {
      cwd: userDirectory,
    });
    const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
    for (const node of ['n2', 'n3', 'n1']) {
      expect(await sharing.exec('n1', asUser(OWNER, `migrate ${pid} ${node}`), { cwd: '/' })).toMatchObject({
        code: 0,
      });
      run.stdin.write(`on ${node}\n`);
      await eventually(
        () => Promise.resolve(readFileSync(log, 'utf8')),
        (text) => text.endsWith(`${node}\n`),
      );
    }
    run.stdin.end();
    expect((await run.result()).code).toBe(0);
    expect(readFileSync(log, 'utf8')).toBe('on n2\non n3\non n1\n');
    expect(statSync(log)).toMatchObject({ uid: 0 });
    expect(readdirSync(userDirectory)).toEqual([]);
  }));

test('does not open another file when an open file is replaced by a symlink during a migration', async () => {
  const directory = join(scratch.path, 'swap');
  await lab.exec('n1', [
    'bash',
    '-c',
    `mkdir ${directory}; chown ${OWNER} ${directory}; echo told >${scratch.path}/secret; chmod 600 ${scratch.path}/secret`,
  ]);
  const { run, pid } = await start(
    'n1',
    OWNER,
    `umask 77; exec 5<>${directory}/own; echo mine >&5; echo $$; while :; do sleep 0.2; done`,
  );
  const failpoints = join('/proc', String(lab.initPid('n2')), 'root/run/krg/failpoints');
  writeFileSync(join(failpoints, 'target-arrived'), 'pause');
  const migration = shell('n1', OWNER, `migrate ${pid} n2`);
  await eventually(
    () => Promise.resolve(existsSync(join(failpoints, 'target-arrived.reached'))),
    (exists) => exists,
  );
  await shell('n1', OWNER, `ln -sf ${scratch.path}/secret ${directory}/own`);
  rmSync(join(failpoints, 'target-arrived'));
  expect(await migration).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`Can't open file`) as string,
  });
  expect(await locateProcess(lab, pid, 'n3')).toBe('n1');
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  expect((await run.result()).code).toBe(137);
});
