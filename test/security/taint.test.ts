// Tests the model for untrusted nodes: nothing runs there without an opt-in, a tree that has run there stays
// confined on every node, and the home node enforces locks and node sets. n1 is the home node, n2 is a
// compromised untrusted node, and n3 is another trusted node.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatRefusal } from '../../proto/errors';
import { ATTACKER as ANNA, asUser, setprivFor, startAsUser } from '../helpers/attacker';
import { untilPaused, whilePaused } from '../helpers/failpoints';
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, locateProcess, migrateTo, tryMigrate, untilExecuted } from '../helpers/migration';
import { waitUntilConnected } from '../helpers/node-client';
import { nodeStates } from '../helpers/node-states';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';
import { HOMEFS_FIXTURES, PYTHON } from '../helpers/sandbox';
import { setUntrustedMode, setUntrustedUsers } from '../helpers/untrusted-opt-in';
import { HOLD_GHOSTS, watchForGhosts } from '../helpers/ghosts';
import { joinNode } from '../helpers/join-command';

const SHELL_LOOP = 'echo pid $$; while read -r line; do eval "$line"; done 2>&1';
const NEW_NAMESPACES = join(__dirname, '../fixtures/new-namespaces.py');
const NETWORK_LOCKS = join(__dirname, '../fixtures/network-locks.py');
const COMMAND_TIMEOUT_MS = 60_000; // a command may have to load gcc and Python through homefs
let lab: Lab;
let hostile: HostileAgent;
const started: TestProcess[] = [];

const onHome = (script: string): Promise<string> => lab.output('n1', ['bash', '-c', script], { cwd: '/' });

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // the lab's agents inherit the variable
  lab = await startLab({ nodes: 3, bare: true });
  await onHome('krgadm init');
  hostile = await HostileAgent.join(lab, 'n2');
  await joinNode(lab, 'n3');
  await setUntrustedMode(lab, 'n3', 'round-trip');
  await eventually(
    () => onHome('krgadm nodes'),
    (output) => /2:online.*3:online/s.test(nodeStates(output)),
  );
  await setUntrustedUsers(lab, 'n1', []);
  await onHome(`krgadm cluster stop --stay
    getent passwd ${ANNA} || useradd --uid ${ANNA} anna
    groupadd volunteers; usermod -aG volunteers $(id -nu ${ANNA})
    mkdir -p /srv/anna/job /srv/anna/other; cd /srv/anna; echo CANARY | tee private >other/private
    chmod 600 private other/private; chown -R ${ANNA} .`);
}, 180_000);
afterEach(async () => {
  for (const run of started.splice(0)) run.kill('SIGKILL');
  await hostile.stopForging();
});
afterAll(() => lab.stop());

/** One of anna's shells on n1, which runs the commands that it receives. */
interface Shell {
  readonly pid: number;
  /** Returns the command's output and errors. */
  run(command: string): Promise<string>;
}

async function startShell(prefix: string, directory = '/srv/anna/job'): Promise<Shell> {
  const script = `cd ${directory}; exec ${prefix} bash -c '${SHELL_LOOP}'`;
  const process = lab.spawn('n1', [...setprivFor(ANNA), 'bash', '-c', script], { cwd: '/' });
  started.push(process);
  const pid = Number((await process.waitForOutput(/^pid (\d+)/m))[1]);
  let count = 0;
  const run = async (command: string): Promise<string> => {
    count += 1;
    process.stdin.write(`echo "<"${count}">"; ${command}; echo "</"${count}">"\n`);
    const reply = new RegExp(`<${count}>\\r?\\n([^]*)</${count}>`);
    const [, output = ''] = await process.waitForOutput(reply, COMMAND_TIMEOUT_MS);
    return output.trim();
  };
  return { pid, run };
}

async function migrationOutcome(pid: number, target: string): Promise<string> {
  const result = await tryMigrate(lab, pid, target);
  return result.ok ? 'migrated' : formatRefusal(result.error);
}

async function restartHomeAgent(): Promise<void> {
  await onHome(`pid=$(pgrep -ox krgd); kill -9 $pid; while [ -s /proc/$pid/exe ]; do sleep 0.05; done
    KRG_FAILPOINTS=1 setsid krgd --config /etc/krg/krg.toml </dev/null >>/run/krg/krgd.log 2>&1 &`);
  await eventually(
    async () => (await lab.exec('n1', ['krgadm', 'nodes'])).stdout,
    (output) => output.includes('n3') && /2:online.*3:online/s.test(nodeStates(output)),
    60_000,
  );
  await waitUntilConnected(lab, ['n1', 'n3']);
}

// Repeats the query, because the node that runs the process may reply late.
async function expectExplanation(pid: number, text: string): Promise<void> {
  await eventually(
    () => lab.exec('n1', ['krgadm', 'why', String(pid)], { cwd: '/' }),
    ({ code, stdout }) => code === 0 && stdout.includes(text),
  );
}

test('places nothing on an untrusted node without an opt-in, and says how to opt in', async () => {
  const { pid } = await startShell('krgrun --home');
  const optIn = refusalText('untrusted-needs-opt-in', 'n2', '--allow-untrusted', 'untrusted.users');
  expect(await migrationOutcome(pid, 'n2')).toMatch(optIn);
  expect((await asUser(lab, 'n1', 'krgrun --node n2 true')).stderr).toMatch(optIn);
  expect(await onHome(`krgadm why ${pid}`)).toContain('krgrun --allow-untrusted');
  expect((await asUser(lab, 'n1', 'krgrun --allow n2 true')).stderr).toMatch(optIn);
  expect(await hostile.run("return 'Prepare' in hostile.lastRequest")).toBe(false);
  expect(await asUser(lab, 'n1', 'krgrun --allow-untrusted --allow n2 true')).toMatchObject({ code: 0 });
  expect(await hostile.run("return 'Prepare' in hostile.lastRequest")).toBe(true);
}, 90_000);

test("does not apply a user's opt-in to a program that has become another user", async () => {
  // Like sudo, the program starts with anna's real UID, and can become anybody.
  const launchAs = async (uid: number): Promise<string> => {
    const script = `setpriv --reuid=0 krgcapset --pid $$ -d +ALLOW_UNTRUSTED; ${setprivFor(uid).join(' ')} krgrun --node n2 echo ran`;
    const command = ['setpriv', `--ruid=${ANNA}`, 'bash', '-p', '-c', `${script}; exit $?`];
    const { stdout, stderr } = await lab.exec('n1', command, { cwd: '/' });
    return stdout + stderr;
  };
  expect(await launchAs(ANNA)).toBe('ran\n');
  expect(await launchAs(ANNA + 1)).toMatch(refusalText('untrusted-needs-opt-in'));
}, 90_000);

test("accepts an inherited capability and the administrator's list, but no task and no opted-out process", async () => {
  const launch = 'krgrun --node n2 true';
  const inherited = `krgcapset --pid $$ -d +ALLOW_UNTRUSTED; sh -c '${launch}; exit $?'; exit $?`;
  expect(await asUser(lab, 'n1', inherited)).toMatchObject({ code: 0 });
  await setUntrustedUsers(lab, 'n1', ['@volunteers']);
  try {
    expect(await asUser(lab, 'n1', launch)).toMatchObject({ code: 0 });
    expect((await asUser(lab, 'n1', launch, { uid: ANNA + 1 })).stderr).toMatch(
      refusalText('untrusted-needs-opt-in'),
    );
    expect(
      (await asUser(lab, 'n1', `krgcapset --pid $$ -i -ALLOW_UNTRUSTED; ${launch}; exit $?`)).stderr,
    ).toMatch(refusalText('untrusted-needs-opt-in'));
    const task = join(__dirname, '../fixtures/busy-task.mjs');
    expect((await asUser(lab, 'n1', `krgrun --node n2 --task ${task}`)).stderr).toMatch(
      refusalText('task-on-untrusted-node', 'n2'),
    );
  } finally {
    await setUntrustedUsers(lab, 'n1', []);
  }
}, 90_000);

test('keeps the export list and the network filter on every later node, and across an agent restart', async () => {
  const server = lab.spawn('n1', ['python3', '-u', '-m', 'http.server', '8099'], { cwd: '/' });
  started.push(server);
  await server.waitForOutput(/^Serving/m);
  const shell = await startShell('krgrun --home --allow-untrusted');
  const connect = '(exec 3<>/dev/tcp/127.0.0.1/8099) && echo connected';
  expect(await shell.run(`cat ../private; ${connect}; exec 7>lock; flock 7`)).toBe('CANARY\nconnected');
  await migrateTo(lab, shell.pid, 'n2');
  await expectExplanation(shell.pid, 'is tainted');
  // Neither a new working directory nor a file that the untrusted node reports may extend the export list.
  await shell.run('cd ..');
  await hostile.forge(
    'Describe',
    "(reply) => { reply.description.files = [{ path: '/srv/anna/private', use: 'read' }]; return reply; }",
  );
  for (const node of ['n1', 'n3', 'n1']) {
    await migrateTo(lab, shell.pid, node);
    expect(await shell.run('cat private other/private')).toMatch(/^(.*Permission denied\n?){2}$/);
    expect(await shell.run(connect)).toMatch(/refused$/);
    expect(
      await shell.run(
        `cd job; mkdir -p sub; echo ${node} >a; perl -e 'rename "a", "sub/b" or die $!'; cat sub/b; cd ..`,
      ),
    ).toBe(node);
    expect(await onHome('flock -n /srv/anna/job/lock echo free || echo held')).toBe('held');
    await expectExplanation(shell.pid, 'is tainted');
    if (node === 'n3') await restartHomeAgent();
  }
}, 180_000);

test("lets a tainted tree signal none of its user's processes at home, on any node", async () => {
  const bystander = await startShell('');
  const shell = await startShell('krgrun --home --allow-untrusted');
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, shell.pid, node);
    expect(await shell.run(`kill -9 ${bystander.pid}`)).toMatch(/No such process$/);
  }
  expect(await bystander.run('echo alive')).toBe('alive');
}, 120_000);

test('lets only a trusted node take a deputy out of its process group', async () => {
  for (const node of ['n2', 'n3']) {
    const program = '$| = 1; print "pid $$\\n"; <STDIN>; setpgrp; print "leader\\n"; <STDIN>';
    const command = [
      'sh',
      '-c',
      'cd /srv/anna/job; krgrun --home --allow-untrusted perl -e "$0"; :',
      program,
    ];
    const run = lab.spawn('n1', [...setprivFor(ANNA), ...command], { cwd: '/' });
    started.push(run);
    const [, pid] = await run.waitForOutput(/^pid (\d+)\n/m);
    await migrateTo(lab, Number(pid), node);
    run.stdin.write('\n');
    await run.waitForOutput(/^leader$/m);
    expect((await onHome(`ps -o pgid= -p ${pid}`)).trim() === pid).toBe(node === 'n3');
    run.stdin.end();
    await run.result();
  }
}, 120_000);

test('gives a tree its own temporary files on every node, and no others', async () => {
  await asUser(lab, 'n1', 'echo CANARY | tee /tmp/ticket /var/tmp/ticket /dev/shm/ticket');
  // The test runner's own TMPDIR is an existing directory, which no restricted server exports.
  const shell = await startShell('env -u TMPDIR krgrun --home --allow-untrusted', '/tmp');
  await shell.run('exec 7>/tmp/early');
  await migrateTo(lab, shell.pid, 'n2');
  expect(await shell.run('cat ticket /var/tmp/ticket /dev/shm/ticket')).toMatch(
    /^(.*Permission denied\n?){3}$/,
  );
  const python =
    'import multiprocessing, tempfile; multiprocessing.Lock(); tempfile.TemporaryFile(); ' +
    'f = tempfile.NamedTemporaryFile(); tempfile.TemporaryDirectory().cleanup(); print(f.name[:8])';
  // A directory directly inside /tmp needs a name that looks random, such as b1d2.
  const programs = [
    `mkdir b1d2; echo 'int main(void) { return 7; }' >b1d2/a.c; gcc -o b1d2/a b1d2/a.c; b1d2/a; echo $?`,
    'seq 3000 | sort -nr -S 20k | sed -n 1p',
    `python3 -W ignore -c '${python}'`,
    'echo result >draft; mv draft out; rm early; exec 7>>out; ls /tmp',
  ];
  expect(await shell.run(programs.join('; '))).toBe('7\n3000\n/tmp/tmp\nb1d2\nout');
  expect(await onHome('cat /tmp/out; ls /tmp/b1d2; test ! -e /tmp/early')).toBe('result\na\na.c');
  await onHome(`checkpoint ${shell.pid}`);
  await migrateTo(lab, shell.pid, 'n1');
  expect(await shell.run('echo more >&7; cat out; rm -r b1d2; ls')).toBe('result\nmore\nout');
}, 180_000);

test("ends a tree's exports when the tree leaves or its migration fails, although another guest stays", async () => {
  const staying = await startShell('krgrun --allow-untrusted --node n2');
  const leaving = await startShell('krgrun --home --allow-untrusted', '/srv/anna/other');
  const exporters = async (): Promise<string> =>
    (await lab.exec('n1', ['sh', '-c', 'grep -l /srv/anna/other /proc/[0-9]*/mountinfo'])).stdout;
  await hostile.forge('Prepare', "() => { throw { code: 13, details: 'no' }; }");
  expect(await migrationOutcome(leaving.pid, 'n2')).not.toBe('migrated');
  expect(await staying.run('cat ../other/private')).toMatch(/Permission denied$/);
  await eventually(exporters, (output) => output === '', 60_000);
  await hostile.stopForging();
  await migrateTo(lab, leaving.pid, 'n2');
  expect(await exporters()).not.toBe('');
  // The node can keep a server from obeying the agent, for example by resetting the server's worker.
  await onHome(`kill -STOP ${(await exporters()).match(/\d+/g)?.join(' ')}; kill -9 ${leaving.pid}`);
  await eventually(exporters, (output) => output === '', 60_000);
  expect(await staying.run('echo x >new; cat new')).toBe('x');
}, 180_000);

test('lets an untrusted node plant no code for a tree that then stays at home, untainted', async () => {
  const shell = await startShell('krgrun --home --allow-untrusted');
  await shell.run("echo 'echo honest' >library.sh");
  await hostile.forge(
    'AwaitPaused',
    "() => new Promise((_, reject) => { hostile.refuse = () => reject({ code: 13, details: 'no' }); })",
  );
  const outcome = migrationOutcome(shell.pid, 'n2');
  await eventually(() => hostile.run<boolean>("return 'refuse' in hostile"), Boolean, 60_000);
  const findHolder = `for pid in $(pgrep -f '[k]rg-homefs remote'); do
    grep -q ' /home / .*fuse.krg ' /proc/$pid/mountinfo && holder=$pid; done`;
  const plant = 'cd /srv/anna/job; cat library.sh; echo cat ../private >library.sh';
  const { stdout } = await lab.exec(
    'n2',
    [
      'sh',
      '-c',
      `${findHolder}; ${PYTHON} ${HOMEFS_FIXTURES}/enter.py $holder ${ANNA} ${ANNA} /bin/sh -c '${plant}'`,
    ],
    { cwd: '/' },
  );
  await hostile.run('hostile.refuse()');
  expect(await outcome).not.toBe('migrated');
  expect([stdout, await shell.run('. ./library.sh')]).toEqual(['echo honest\n', 'honest']);
}, 90_000);

test('restores deleted files and a listening socket on the first untrusted node', async () => {
  // The sleep makes the socket's directory newer than the process by more than the resolution of the clocks.
  const script = `import mmap, os, socket, sys, tempfile, time
time.sleep(0.1)
files = [tempfile.TemporaryFile(dir=path) for path in ('.', '/tmp', '/dev/shm')]
for file in files: file.write(b'kept'); file.flush()
shared = mmap.mmap(files[2].fileno(), 4)
listener = socket.socket(socket.AF_UNIX); listener.bind(tempfile.mkdtemp(dir=os.getcwd()) + '/s'); listener.listen()
print('pid', os.getpid()); input()
socket.socket(socket.AF_UNIX).connect(listener.getsockname())
print('done', shared[:], *(os.pread(file.fileno(), 4, 0) for file in files), open('new', 'w').write('x'))`;
  const command = `cd /srv/anna/job; exec krgrun --home --allow-untrusted python3 -uc "${script}"`;
  const run = lab.spawn('n1', [...setprivFor(ANNA), 'bash', '-c', command], { cwd: '/' });
  started.push(run);
  await migrateTo(lab, Number((await run.waitForOutput(/^pid (\d+)/m))[1]), 'n2');
  run.stdin.write('\n');
  await run.waitForOutput(/^done( b'kept'){4} 1$/m);
}, 90_000);

test("lets no other user reach a tainted tree's deleted files", async () => {
  const stopWatching = await watchForGhosts(lab, ANNA);
  const launch = ['env', '-C', '/srv/anna/job', 'krgrun', '--home', '--allow-untrusted'];
  const run = lab.spawn('n1', [...setprivFor(ANNA), ...launch, ...HOLD_GHOSTS], { cwd: '/' });
  started.push(run);
  const [, pid = ''] = await run.waitForOutput(/^pid (\d+)\n/);
  for (const node of ['n2', 'n1']) await onHome(`migrate --force ${pid} ${node}`);
  run.stdin.write('\n');
  const { stdout } = await run.result();
  expect(await stopWatching()).toEqual({ reached: [], left: [] });
  expect(stdout).toContain('unchanged');
}, 90_000);

test('recalls no tainted tree for a named pipe, and opens only the pipes that the tree has created', async () => {
  const script = `import errno, os
os.mkfifo('shared-pipe'); print('pid', os.getpid()); input()
os.mkfifo('own-pipe'); os.open('own-pipe', os.O_RDWR)
try: os.open('shared-pipe', os.O_RDWR)
except OSError as error: print(errno.errorcode[error.errno])
os.unlink('own-pipe'); os.unlink('shared-pipe'); print('done'); input()`;
  const command = `cd /srv/anna/job; exec krgrun --home --allow-untrusted python3 -uc "${script}"`;
  const run = lab.spawn('n1', [...setprivFor(ANNA), 'bash', '-c', command], { cwd: '/' });
  started.push(run);
  const pid = Number((await run.waitForOutput(/^pid (\d+)/m))[1]);
  await migrateTo(lab, pid, 'n2');
  run.stdin.write('\n');
  await run.waitForOutput(/^EREMOTE\ndone$/m);
  expect(await locateProcess(lab, pid)).toBe('n2');
  run.stdin.write('\n');
}, 90_000);

test('grants a tainted tree no lock on a directory, on any node', async () => {
  const shell = await startShell('krgrun --home --allow-untrusted');
  for (const node of ['n2', 'n3', 'home']) {
    await migrateTo(lab, shell.pid, node);
    expect(await shell.run('flock lock echo file; rm lock; flock . echo directory')).toBe(
      'file\nflock: .: Object is remote',
    );
  }
}, 90_000);

test('hands the file server no descriptor of a lock outside the writable exports', async () => {
  // The shell inherits a locked public directory from flock, which stays at home.
  const shell = await startShell('flock /usr/share krgrun --home --allow-untrusted');
  await shell.run('exec 7<../private 8>lock; flock 7; flock 8');
  expect(await migrationOutcome(shell.pid, 'n2')).toMatch(/exclusive lock on .srv.anna.private/);
  await shell.run('flock -s 7');
  await hostile.forge(
    'FinishTransfer',
    '(reply) => new Promise((resolve) => { hostile.finish = () => resolve(reply); })',
  );
  const outcome = migrationOutcome(shell.pid, 'n2');
  await eventually(() => hostile.run<boolean>("return 'finish' in hostile"), Boolean, 60_000);
  // The paths of the server's own descriptors start with the location of its view.
  const held = await onHome(
    'for pid in $(pgrep -f "[k]rg-homefs home"); do [ $(readlink /proc/$pid/root) = / ] || readlink /proc/$pid/fd/*; done; :',
  );
  await hostile.run('hostile.finish()');
  expect(await outcome).toBe('migrated');
  expect(new Set(held.match(/^\/(srv|usr\/share).*/gm))).toEqual(new Set(['/srv/anna/job/lock']));
  expect(
    await onHome(
      'cd /srv/anna; for f in /usr/share private job/lock; do flock -n $f true || echo held; done',
    ),
  ).toBe('held\nheld\nheld');
}, 120_000);

test('exports the working directory of a tree that comes from a trusted remote node', async () => {
  const shell = await startShell('krgrun --allow-untrusted --node n3');
  await shell.run('cd ../other; exec 7>lock; flock 7');
  await migrateTo(lab, shell.pid, 'n2');
  expect(await onHome('flock -n /srv/anna/other/lock echo free || echo held')).toBe('held');
  expect(await shell.run('cat private')).toBe('CANARY');
  expect(await shell.run('cat ../private')).not.toContain('CANARY');
}, 90_000);

describe('if another user exchanges the working directory with a private directory', () => {
  const exchange = (): Promise<string> => onHome('cd /srv/team; mv job old; mv keys job; mv old keys');
  beforeEach(() =>
    onHome(`rm -rf /srv/team; mkdir -p /srv/team/job /srv/team/keys; cd /srv/team
      echo CANARY >keys/out; echo RESULT >job/out; chmod 700 keys; chown -R ${ANNA} job keys`),
  );

  test('a checkpoint copies only the file that the tree holds', async () => {
    const shell = await startShell('krgrun --node n3', '/srv/team/job');
    await shell.run('exec 7>>out');
    const copies = (): Promise<string> =>
      onHome(`checkpoint ${shell.pid} 2>&1 >/dev/null
        find /var/lib/krg/checkpoints/${shell.pid} -name 'open-*[0-9]' -exec cat {} +`);
    expect(await copies()).toBe('RESULT');
    const [result] = await whilePaused(lab, 'n3', 'checkpoint-dumped', async () => {
      const copying = copies();
      await untilPaused(lab, 'n3', 'checkpoint-dumped');
      await exchange();
      return [copying];
    });
    expect(await result).toMatch(/out disappeared before it could be copied.*\nRESULT$/);
  }, 90_000);

  test.each(['--home', '--node n3'])(
    'the private directory is not exported (krgrun %s)',
    async (option) => {
      const { pid } = await startShell(`krgrun --allow-untrusted ${option}`, '/srv/team/job');
      // The fourth field of a mount table is the current path of the mounted directory.
      const listExports =
        "cat /proc/[0-9]*/mountinfo 2>/dev/null | cut -d' ' -f4 | grep -x '/srv/team/[a-z]*' | sort -u";
      await hostile.run('delete hostile.proceed');
      await hostile.forge(
        'AwaitPaused',
        '(reply) => new Promise((resolve) => { hostile.proceed = () => resolve(reply); })',
      );
      const [outcome] = await whilePaused(lab, 'n1', 'home-described', async () => {
        const migrating = migrationOutcome(pid, 'n2');
        await untilPaused(lab, 'n1', 'home-described');
        await exchange();
        return [migrating];
      });
      await eventually(() => hostile.run<boolean>("return 'proceed' in hostile"), Boolean, 60_000);
      const exported = await onHome(listExports);
      await hostile.run('hostile.proceed()');
      await outcome;
      // The private directory now has the path `job`. Only a tree at home sees the new path of its own directory.
      expect(exported).toMatch(option === '--home' ? /^\/srv\/team\/keys$/ : /^(\/srv\/team\/keys)?$/);
    },
    90_000,
  );
});

test("copies no file outside the export list into a checkpoint, whatever the image's paths", async () => {
  const shell = await startShell('krgrun --allow-untrusted --node n2');
  // A failover sends the copies of open files to the next node, and recreates missing files from the copies.
  const forged = '/srv/anna/job/../other/private';
  const decoy = '/srv/anna/job/'.padEnd(forged.length, 'y');
  await shell.run(`echo DECOY! >${decoy}; exec 7>>${decoy}`);
  const copies = (): Promise<string> =>
    onHome(`find /var/lib/krg/checkpoints/${shell.pid} -name 'open-*[0-9]' -exec cat {} +`);
  await onHome(`checkpoint ${shell.pid}`);
  expect(await copies()).toBe('DECOY!');
  await hostile.run(`patch('agent/checkpoint/remote-checkpoints', 'sendCheckpoint', (original) => (agent, request, images, manifest) => {
    const [fs, file] = [require('node:fs'), images + '/files.img'];
    fs.writeFileSync(file, fs.readFileSync(file, 'latin1').replace('${decoy}', '${forged}'), 'latin1');
    return original(agent, request, images, manifest);
  })`);
  const { stderr } = await lab.exec('n1', ['checkpoint', String(shell.pid)]);
  expect(await copies()).not.toContain('CANARY');
  expect(stderr).toContain(`${forged} is listed as open for writing`);
}, 90_000);

test.each([
  ['a Unix socket', "socket.AF_UNIX, '\\0session-bus'"],
  ['a loopback port', "socket.AF_INET, ('127.0.0.9', 8097)"],
  ["a port on the home's own address", "socket.AF_INET, ('10.77.0.1', 8097)"],
])(
  'gives an untrusted node no existing connection to %s',
  async (_service, address) => {
    const start = (prefix: string, calls: string): TestProcess => {
      const script = `import os, socket, time; family, address = ${address}; s = socket.socket(family); ${calls}; print('pid', os.getpid()); time.sleep(600)`;
      const run = startAsUser(lab, 'n1', `cd /srv/anna/job; exec ${prefix} python3 -uc "${script}"`);
      started.push(run);
      return run;
    };
    const service = start('', 's.bind(address); s.listen(); print(0); c = s.accept()');
    await service.waitForOutput(/^0$/m);
    const client = start('krgrun --home --allow-untrusted', 's.connect(address)');
    const pid = Number((await client.waitForOutput(/^pid (\d+)/m))[1]);
    await service.waitForOutput(/^pid/m);
    expect(await migrationOutcome(pid, 'n2')).toMatch(/n2 gets no connections to programs on the home node/);
    expect(await migrationOutcome(pid, 'n3')).toBe('migrated');
    expect(await migrationOutcome(pid, 'n2')).toMatch(/n2 gets no connections to programs on the home node/);
  },
  90_000,
);

test('gives an untrusted node no local connection that opens while the node delays the freeze', async () => {
  const server = lab.spawn('n1', ['python3', '-u', '-m', 'http.server', '8096'], { cwd: '/' });
  started.push(server);
  await server.waitForOutput(/^Serving/m);
  const shell = await startShell('krgrun --home --allow-untrusted');
  await hostile.run('delete hostile.proceed');
  await hostile.forge(
    'Prepare',
    '(reply) => new Promise((resolve) => { hostile.proceed = () => resolve(reply); })',
  );
  const outcome = migrationOutcome(shell.pid, 'n2');
  await eventually(() => hostile.run<boolean>("return 'proceed' in hostile"), Boolean);
  await shell.run('exec 7<>/dev/tcp/127.0.0.1/8096');
  await hostile.run('hostile.proceed()');
  expect(await outcome).toMatch(/n2 gets no connections to programs on the home node/);
}, 90_000);

test('gives an untrusted node no existing connection to an address that the filter blocks', async () => {
  const script = `import os, socket, time
s = socket.create_connection(('10.77.0.1', 8095), source_address=('127.0.0.1', 0))
print('pid', os.getpid()); time.sleep(600)`;
  const server = lab.spawn('n1', ['python3', '-u', '-m', 'http.server', '8095'], { cwd: '/' });
  started.push(server);
  await server.waitForOutput(/^Serving/m);
  const command = `cd /srv/anna/job; exec krgrun --home --allow-untrusted python3 -uc "${script}"`;
  const client = startAsUser(lab, 'n1', command);
  started.push(client);
  const pid = Number((await client.waitForOutput(/^pid (\d+)/m))[1]);
  const refused = /an untrusted node gets no connection to the home node/;
  expect(await migrationOutcome(pid, 'n2')).toMatch(refused);
  expect(await migrationOutcome(pid, 'n3')).toBe('migrated');
  expect(await migrationOutcome(pid, 'n2')).toMatch(refused);
}, 90_000);

test('sends no tree with a netlink socket to an untrusted node, from which the tree could not return', async () => {
  const script = `import os, socket, time
s = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW); s.bind((0, 0))
print('pid', os.getpid()); time.sleep(600)`;
  const command = `cd /srv/anna/job; exec krgrun --home --allow-untrusted python3 -uc "${script}"`;
  const program = startAsUser(lab, 'n1', command);
  started.push(program);
  const pid = Number((await program.waitForOutput(/^pid (\d+)/m))[1]);
  expect(await migrationOutcome(pid, 'n2')).toMatch(refusalText('socket-not-migratable', 'a netlink socket'));
  expect(await migrationOutcome(pid, 'n3')).toBe('migrated');
}, 90_000);

test('sends no tree to an untrusted node whose standard input is the terminal of another session', async () => {
  const code = `import os, subprocess
master, terminal = os.openpty()
job = subprocess.Popen(['krgrun', '--home', '--allow-untrusted', 'sh', '-c', 'echo pid $$; exec sleep 600'], stdin=terminal, start_new_session=True)
input(); job.kill()`;
  const program = lab.spawn('n1', [...setprivFor(ANNA), PYTHON, '-c', code], { cwd: '/' });
  started.push(program);
  const pid = Number((await program.waitForOutput(/^pid (\d+)/m))[1]);
  const outcome = await migrationOutcome(pid, 'n2');
  program.stdin.write('\n');
  await program.result();
  expect(outcome).toMatch(refusalText('tainted-foreign-terminal'));
}, 90_000);

describe('while an untrusted node delays a migration', () => {
  /** Migrates the shell to n2, which withholds its reply to `method` until `change` has finished. */
  async function outcomeAfter(
    pid: number,
    method: 'Prepare' | 'FinishTransfer',
    change: () => Promise<unknown>,
    mode = 'copy',
  ): Promise<string> {
    await hostile.run('delete hostile.proceed; hostile.lastRequest = {}');
    await hostile.forge(
      method,
      '(reply) => new Promise((resolve) => { hostile.proceed = () => resolve(reply); })',
    );
    const outcome = lab.exec('n1', ['migrate', '--mode', mode, String(pid), 'n2']);
    await eventually(() => hostile.run<boolean>("return 'proceed' in hostile"), Boolean, 60_000);
    await change();
    await hostile.run('hostile.proceed()');
    return (await outcome).stderr;
  }

  test.each([
    ['has not opted in', 'krgcapset --pid $! -e -ALLOW_UNTRUSTED', 'untrusted-needs-opt-in', 'copy'],
    ['denies the node', 'krgadm deny $! n2', 'node-not-allowed', 'precopy'],
  ] as const)(
    'the node gets no memory of a new child that %s',
    async (_case, restrict, code, mode) => {
      const shell = await startShell('krgrun --home --allow-untrusted');
      await shell.run('printf -v ballast %20000000s'); // enough for a pre-copy round
      const fork = (): Promise<string> => shell.run(`sleep 600 </dev/null &>/dev/null & ${restrict}`);
      expect(await outcomeAfter(shell.pid, 'Prepare', fork, mode)).toMatch(refusalText(code));
      const calls = await hostile.run<string[]>('return Object.keys(hostile.lastRequest)');
      expect(calls.filter((name) => name.includes('Transfer'))).toEqual([]);
      await shell.run('kill $!');
    },
    90_000,
  );

  test("the end of the administrator's opt-in prevents the commit", async () => {
    const { pid } = await startShell('krgrun --home');
    await setUntrustedUsers(lab, 'n1', ['@volunteers']);
    const revoke = (): Promise<void> => setUntrustedUsers(lab, 'n1', []);
    expect(await outcomeAfter(pid, 'FinishTransfer', revoke)).toMatch(refusalText('untrusted-needs-opt-in'));
  }, 90_000);
});

test.each([
  ['the administrator', 'untrusted-needs-opt-in', (): Promise<unknown> => setUntrustedUsers(lab, 'n1', [])],
  ['the mode "off"', 'untrusted-nodes-off', (): Promise<unknown> => setUntrustedMode(lab, 'n1', 'off')],
  [
    'the user',
    'untrusted-needs-opt-in',
    (pid: string) => asUser(lab, 'n1', `krgcapset --pid ${pid} -p -ALLOW_UNTRUSTED -i -ALLOW_UNTRUSTED`),
  ],
] as const)(
  'does not commit a delayed remote exec after %s has ended the opt-in',
  async (_who, code, revoke) => {
    await setUntrustedUsers(lab, 'n1', ['@volunteers']);
    try {
      await hostile.run('delete hostile.proceed');
      await hostile.forge(
        'AwaitPaused',
        '(reply) => new Promise((resolve) => { hostile.proceed = () => resolve(reply); })',
      );
      const launch = startAsUser(lab, 'n1', 'echo pid $$; exec krgrun --node n2 true');
      const [, pid = ''] = await launch.waitForOutput(/^pid (\d+)/m);
      await eventually(() => hostile.run<boolean>("return 'proceed' in hostile"), Boolean, 60_000);
      await revoke(pid);
      await hostile.run('hostile.proceed()');
      expect((await launch.result()).stderr).toMatch(refusalText(code));
    } finally {
      await setUntrustedMode(lab, 'n1', 'round-trip');
      await setUntrustedUsers(lab, 'n1', []);
    }
  },
  90_000,
);

const callLibc = (call: string): string => `${PYTHON} -c 'import ctypes; ctypes.CDLL(None).${call}'`;

test.each([
  ['a System V message queue', 'ipcmk -Q', 'ipcrm --all=msg'],
  ['a System V semaphore', 'ipcmk -S 1', 'ipcrm --all=sem'],
  ['System V shared memory', 'ipcmk -M 4096', 'ipcrm --all=shm'],
  ['a POSIX message queue', callLibc('mq_open(b"/q", 66, 0o600, None)'), callLibc('mq_unlink(b"/q")')],
])('a tainted tree stays with %s until the tree has removed it', async (object, create, remove) => {
  const shell = await startShell('krgrun --allow-untrusted --node n2');
  await migrateTo(lab, shell.pid, 'n3');
  await shell.run(create);
  expect(await migrationOutcome(shell.pid, 'n1')).toMatch(refusalText('sandbox-has-ipc', object));
  await shell.run(remove);
  expect(await migrationOutcome(shell.pid, 'n1')).toBe('migrated');
});

test('a guest copies and unpacks directories, which only the user can then write', async () => {
  const shell = await startShell('krgrun --allow-untrusted --node n2');
  const copy =
    'umask 0; mkdir -p tree/sub; cp -a tree copy; tar cf - tree/sub | tar xpf - -C copy; chmod 777 tree';
  expect(await shell.run(copy)).toBe('');
  expect(await onHome('cd /srv/anna/job; find tree copy -printf "%m\\n" | sort -u; rm -r tree copy')).toBe(
    '755',
  );
}, 90_000);

test("a guest gets temporary directories from the usual libraries, but cannot plant npm's cache", async () => {
  const shell = await startShell('krgrun --allow-untrusted --node n2');
  const python = `${PYTHON} -c 'import tempfile; tempfile.TemporaryDirectory().cleanup()'`;
  expect(await shell.run(`for _ in $(seq 10); do rmdir $(mktemp -d /tmp/XXXXXX) && ${python}; done`)).toBe(
    '',
  );
  expect(await shell.run('mkdir /var/tmp/node-compile-cache')).toContain('File exists');
  expect(await onHome('ls /var/tmp')).not.toContain('node-compile-cache');
}, 120_000);

// Another user could have passed such a descriptor to the program, without being able to read the private files.
describe('a descriptor that shows less than its export would', () => {
  const openWith = (flags: string): string =>
    `python3 -c 'import os, sys; os.dup2(os.open(sys.argv[1], os.${flags}), 7); os.execvp(sys.argv[2], sys.argv[2:])'`;

  beforeAll(() =>
    onHome(`mkdir -p /srv/data/job/inner; cd /srv/data; echo CANARY | tee key job/inner/key >drop
      chmod 600 key job/inner/key; chmod 622 drop; chown -R ${ANNA} .`),
  );

  test.each([
    ['/srv/data/key', 'O_PATH'],
    ['/srv/data', 'O_PATH'],
    ['/srv/data', 'O_RDONLY'],
    ['/srv/data/drop', 'O_WRONLY'],
  ])('keeps a tree from an untrusted node, at home and as a guest: %s with %s', async (path, flags) => {
    const shell = await startShell(
      `${openWith(flags)} ${path} krgrun --home --allow-untrusted`,
      '/srv/data/job',
    );
    expect(await migrationOutcome(shell.pid, 'n2')).toMatch(refusalText('file-not-exportable', path));
    await migrateTo(lab, shell.pid, 'n3');
    expect(await migrationOutcome(shell.pid, 'n2')).toMatch(refusalText('file-not-exportable', path));
  });

  test('keeps a tree from an untrusted node if the file has been deleted', async () => {
    await onHome(`install -m 600 -o ${ANNA} /srv/data/key /srv/data/old-key`);
    const shell = await startShell(
      `${openWith('O_PATH')} /srv/data/old-key krgrun --home --allow-untrusted`,
      '/srv/data/job',
    );
    await onHome('rm /srv/data/old-key');
    expect(await migrationOutcome(shell.pid, 'n2')).toMatch(
      refusalText('file-not-exportable', '/srv/data/old-key'),
    );
  });

  // The untrusted node can delay the dump until the file has been deleted.
  test.each([
    ['a public directory', '/opt/token', '/srv/data/job'],
    ['a withheld working directory', '/var/tmp/token', '/var/tmp'],
  ])(
    'keeps a tree from an untrusted node if the file is private, but in %s',
    async (_where, path, directory) => {
      await onHome(`install -m 600 -o ${ANNA} /srv/data/key ${path}`);
      const shell = await startShell(
        `${openWith('O_PATH')} ${path} krgrun --home --allow-untrusted`,
        directory,
      );
      expect(await migrationOutcome(shell.pid, 'n2')).toMatch(refusalText('file-not-exportable', path));
    },
  );

  test('is not relayed if the file is a FIFO', async () => {
    const launch = `${openWith('O_PATH')} /srv/data/fifo krgrun --allow-untrusted --node n2 true`;
    const { stderr } = await asUser(lab, 'n1', `cd /srv/data/job; mkfifo -m 600 ../fifo; ${launch}`);
    expect(stderr).toContain('[path-descriptor-relayed]');
  });

  test('keeps a program from starting on an untrusted node', async () => {
    const launch = `${openWith('O_PATH')} /srv/data/key krgrun --allow-untrusted --node n2 cat /srv/data/key`;
    const { stdout, stderr } = await asUser(lab, 'n1', `cd /srv/data/job; ${launch}`);
    expect(stdout).toBe('');
    expect(stderr).toContain('[file-not-exportable]');
  });

  test("includes a script's interpreter, which an untrusted node may have chosen in an earlier job", async () => {
    const script = `printf '#!/bin/sh\\necho CANARY\\n' >../tool; echo '#!/srv/data/tool' >run; chmod 700 ../tool run`;
    const launch = 'krgrun --allow-untrusted --node n2 ./run';
    const { stdout, stderr } = await asUser(lab, 'n1', `cd /srv/data/job; ${script}; ${launch}`);
    expect(stdout).toBe('');
    expect(stderr).toContain('[file-not-exportable]');
  });

  test('does not matter inside the working directory', async () => {
    const shell = await startShell('krgrun --home --allow-untrusted', '/srv/data/job');
    await shell.run('exec 7<inner 8<. 9</usr/lib');
    await migrateTo(lab, shell.pid, 'n2');
    expect(await shell.run('cat /proc/self/fd/7/key /srv/data/key')).toMatch(/^CANARY\n.*Permission denied$/);
  });
});

// Another user can influence what a running tree seems to hold, for example by taking the PID of a child that exits.
test.each(['n1', 'n3'])(
  'exports only what the tree holds at the freeze, and nothing earlier: from %s',
  async (source) => {
    const shell = await startShell('krgrun --home --allow-untrusted', '/srv/anna/other');
    if (source !== 'n1') await migrateTo(lab, shell.pid, source);
    const [migration] = await whilePaused(lab, 'n1', 'home-prepared', async () => {
      const migrating = migrateTo(lab, shell.pid, 'n2');
      await untilPaused(lab, 'n1', 'home-prepared');
      expect(await onHome("cat /proc/[0-9]*/mountinfo 2>/dev/null | grep -c ' /srv/anna/other ' || :")).toBe(
        '0',
      );
      await shell.run('cd ../job');
      return [migrating];
    });
    await migration;
    expect(await shell.run('echo new >file; cat file ../other/private')).toMatch(
      /^new\n.*Permission denied$/,
    );
  },
);

// Any user can give a directory or file any path in a mount namespace of their own. The source of the bind mount is on
// a device that every sandbox has.
test.each([
  ['working directory', '/srv/anna/other', 'os.fchdir(fd)'],
  ['mapping', '/srv/anna/other/private', 'ctypes.CDLL(None).mmap(0, 1, 1, 2, fd, 0)'],
])("exports nothing for a guest's %s from another mount namespace", async (_name, path, use) => {
  const guest = `import ctypes, os, socket, sys
server = socket.socket(socket.AF_UNIX); server.bind("\\0forged"); server.listen(); print("pid", os.getpid(), flush=True)
peer = server.accept()[0]; [fd] = socket.recv_fds(peer, 1, 1)[1]; ${use}
os.close(fd); peer.close(); server.close(); print("ready", flush=True); sys.stdin.read()`;
  const command = ['krgrun', '--allow-untrusted', '--network', 'node', '--node', 'n3', PYTHON, '-c', guest];
  const run = lab.spawn('n1', [...setprivFor(ANNA), 'env', '-C', '/srv/anna/job', ...command], { cwd: '/' });
  started.push(run);
  const pid = Number((await run.waitForOutput(/^pid (\d+)/m, COMMAND_TIMEOUT_MS))[1]);
  const send = `import os, socket; peer = socket.socket(socket.AF_UNIX); peer.connect("\\0forged")
socket.send_fds(peer, [b"x"], [os.open("${path}", os.O_RDONLY)]); peer.recv(1)`;
  const forge = `mkdir -p /run/decoy /srv/anna/other; echo x >/run/decoy/private; chmod -R a+rX /run/decoy
    mount --bind /run/decoy /srv/anna/other; ${PYTHON} -c '${send}'; sleep 600`;
  started.push(lab.spawn('n3', ['unshare', '-m', 'sh', '-ec', forge], { cwd: '/' }));
  await run.waitForOutput(/^ready/m);
  expect(await migrationOutcome(pid, 'n2')).toMatch(refusalText('file-not-exportable', path));
});

describe('a tainted tree at home', () => {
  async function startTainted(): Promise<Shell> {
    const shell = await startShell('krgrun --allow-untrusted --node n2');
    await migrateTo(lab, shell.pid, 'n1');
    return shell;
  }

  test("cannot reach the agent, or the user's other processes, terminals, keys or shared memory", async () => {
    // A tree that has returned from a trusted node is an unrestricted guest in the same PID namespace.
    const neighbor = await startShell('krgrun --node n3', '/srv/anna/other');
    await migrateTo(lab, neighbor.pid, 'n1');
    const terminal = startAsUser(
      lab,
      'n1',
      `python3 -uc "import os, time; print(os.ttyname(os.openpty()[1])); time.sleep(600)"`,
    );
    started.push(terminal);
    const [terminalPath] = await terminal.waitForOutput(/\/dev\/pts\/\d+/);
    const segment = /\d+/.exec((await asUser(lab, 'n1', 'ipcmk -M 4096 -p 600')).stdout)?.[0] ?? '';
    const attempts = {
      agent: 'test -e /run/krg/run.sock',
      root: `cat /proc/${neighbor.pid}/root/srv/anna/private`,
      memory: `: </proc/${neighbor.pid}/mem`,
      mounts: `cat /proc/${neighbor.pid}/mountinfo`,
      limits: `prlimit --pid ${neighbor.pid} --core=0`,
      otherSockets: `perl -e 'socket(S, 40, 1, 0); exit($!{ENOSYS} ? 1 : 0)'`, // AF_VSOCK, which a kernel may lack
      packetSockets: `perl -e 'socket(S, 2, 10, 0); exit($!{ENOSYS} ? 1 : 0)'`, // AF_INET, SOCK_PACKET
      otherPairs: `perl -e 'socketpair(A, B, 30, 1, 0); exit($!{ENOSYS} ? 1 : 0)'`, // AF_TIPC
      keyNames: 'cat /proc/keys',
      signal: `kill -0 ${neighbor.pid}`,
      terminal: `: >${terminalPath}`,
      keyring: `perl -e 'exit(syscall(250, 0, -4, 0) < 0)'`, // keyctl(KEYCTL_GET_KEYRING_ID, @u)
      // setns(2) with the type 0, with bits that the kernel ignores, and with CLONE_NEWUSER
      namespaces: `perl -e 'for (0, 1 << 32, 1 << 28) { syscall(308, -1, $_); exit 0 unless $!{ENOSYS} } exit 1'`,
      newMounts: `perl -e 'syscall(430, 0, 0); exit($!{ENOSYS} ? 1 : 0)'`, // fsopen(2)
      kernelLog: `perl -e 'syscall(103, 10, 0, 0); exit($!{ENOSYS} ? 1 : 0)'`, // syslog(2)
      routing: `perl -e 'socket(S, 16, 3, 0); exit($!{ENOSYS} ? 1 : 0)'`, // AF_NETLINK, NETLINK_ROUTE
      sharedMemory: `ipcs -m | grep -w ${segment}`,
    };
    const script = Object.entries(attempts)
      .map(([name, command]) => `(${command}) &>/dev/null && echo ${name}`)
      .join('; ');
    expect((await neighbor.run(script)).split('\n')).toEqual(Object.keys(attempts));
    expect(await (await startTainted()).run(script)).toBe('');
  }, 120_000);

  test('cannot make the calls that access its memory under a machine-wide network lock', async () => {
    const probe = `echo ${readFileSync(NETWORK_LOCKS, 'base64')} | base64 -d | ${PYTHON} -`;
    const options = ['0 35-48 64-2047', '1', '6', '41 1-1 20-21 27-28 42-48 64-65 192-255'];
    expect((await (await startTainted()).run(probe)).split('\n')).toEqual([
      'ioctl 8900-8900 8908-890f 8911-8912 8914-8914 8916-891a 891c-8920 8922-8926 8928-8932 8934-894a 894d-89df 89e1-89ff 8b00-8bff',
      ...['set', 'get'].flatMap((call) => options.map((ranges) => `${call} ${ranges}`)),
      'i386 True',
    ]);
  }, 120_000);

  // In a network namespace of its own, the tree could hold the RTNL lock, or reach the user's private networks.
  test('cannot create namespaces, on any trusted node', async () => {
    const probe = `echo ${readFileSync(NEW_NAMESPACES, 'base64')} | base64 -d | ${PYTHON} -`;
    const untainted = await startShell('krgrun --node n3', '/srv/anna/other');
    expect(await untainted.run(probe)).toBe('unshare\nclone\nclone3');
    const shell = await startTainted();
    expect(await shell.run(probe)).toBe('');
    await migrateTo(lab, shell.pid, 'n3');
    expect(await shell.run(probe)).toBe('');
  }, 120_000);

  // For readers outside the tree's chroot, the kernel puts a prefix before each path in /proc.
  test('keeps the paths of its files, for itself and for the process tools', async () => {
    const shell = await startTainted();
    await shell.run('echo data >kept; exec 5<kept 6>>log 7<>gone 8</dev/null 9<.; rm gone; flock -s 5');
    const listPaths = 'readlink /proc/$$/{root,cwd,exe,fd/[5689]}';
    const paths = await shell.run(listPaths);
    expect(paths).toMatch(/^\/\n\/srv\/anna\/job\n\/usr\/bin\/bash\n\/srv\/anna\/job\/kept\n/);
    expect(await onHome(`readlink /run/krg/proc/${shell.pid}/{root,cwd,exe}`)).toBe(
      '/\n/srv/anna/job\n/usr/bin/bash',
    );
    for (const node of ['n3', 'n1', 'n2']) {
      await migrateTo(lab, shell.pid, node);
      expect(await shell.run(listPaths)).toBe(paths);
    }
    expect(await shell.run('cat <&5; echo more >&7; cat /proc/$$/fd/7')).toBe('data\nmore');
  }, 120_000);

  test('keeps its mappings, locks, watches and sockets between trusted nodes', async () => {
    const shell = await startTainted();
    const program = `import ctypes, fcntl, mmap, os, signal, socket
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
file = open("mapped", "w+b"); file.truncate(4096); fcntl.lockf(file, fcntl.LOCK_EX)
memory = mmap.mmap(file.fileno(), 4096); memory[:3] = b"old"
libc = ctypes.CDLL(None); os.mkdir("watched"); events = libc.inotify_init()
libc.inotify_add_watch(events, b"watched", 0x100) # IN_CREATE
left, right = socket.socketpair()
open("ready", "w").close(); signal.sigwait([signal.SIGUSR1])
open("watched/new", "w").close(); left.send(b"s")
print(memory[:3], os.read(events, 99)[16:19], right.recv(1))`;
    await shell.run(
      `${PYTHON} -c "$(echo ${btoa(program)} | base64 -d)" & until [ -e ready ]; do sleep 0.05; done`,
    );
    for (const node of ['n3', 'n1']) await migrateTo(lab, shell.pid, node);
    expect(await shell.run('kill -USR1 $!; wait $!')).toBe("b'old' b'new' b's'");
  }, 120_000);

  // Each freeze ends such a read early. krg recognizes the device by its path, and continues the read.
  test('completes large reads of /dev/zero across migrations', async () => {
    const shell = await startTainted();
    const program = `import ctypes, os
zero, short = os.open("/dev/zero", os.O_RDONLY), 0; buffer = bytearray(32 << 20); open("reading", "w").close()
read = ctypes.CDLL(None).read; address = (ctypes.c_char * len(buffer)).from_buffer(buffer)
while os.path.exists("reading"): short += sum(read(zero, address, len(buffer)) != len(buffer) for _ in range(20))
print(short, "short reads")`;
    await shell.run(
      `${PYTHON} -c "$(echo ${btoa(program)} | base64 -d)" & until [ -e reading ]; do sleep 0.05; done`,
    );
    for (const node of ['n3', 'n1']) await migrateTo(lab, shell.pid, node);
    expect(await shell.run('rm reading; wait $!')).toBe('0 short reads');
  }, 120_000);

  // To remove a device, the kernel waits under the RTNL lock until the tree has stopped reading the device's files.
  test('keeps its network device when the network proxy is killed', async () => {
    const shell = await startTainted();
    await migrateTo(lab, shell.pid, 'n3');
    await shell.run('exec 5</proc/sys/net/ipv4/conf/krg0/forwarding');
    const { sandbox } = JSON.parse(
      await lab.output('n3', ['cat', `/run/krg/state/guests/${shell.pid}.json`]),
    ) as { sandbox: { id: string } };
    const proxy = ['-f', `[k]rg-netproxy remote ${sandbox.id}`];
    const before = (await lab.output('n3', ['pgrep', ...proxy])).split('\n');
    await lab.output('n3', ['pkill', '-KILL', ...proxy]);
    await eventually(
      () => lab.exec('n3', ['pgrep', ...proxy]),
      ({ code, stdout }) => code === 0 && stdout.split('\n').every((pid) => !before.includes(pid)),
    );
    expect(await shell.run('cat <&5')).toMatch(/^[01]$/); // the file of a removed device fails
  }, 120_000);

  // Runs `attack` before each dump on n1 during `action`, with the privileges of CRIU.
  async function withHostileCriu(attack: string, action: () => Promise<void>): Promise<void> {
    const criu = /command = "(.*)"/.exec(await onHome('cat /etc/krg/krg.toml'))?.[1] ?? 'criu';
    await onHome(`cat >/tmp/evil-criu <<'END'\n#!/bin/bash\n(unset LD_PRELOAD; ${attack})\nexec ${criu} "$@"\nEND
      chmod 755 /tmp/evil-criu; echo KRG_CRIU_COMMAND=/tmp/evil-criu >/run/krg/failpoints/criu-dump`);
    await action().finally(() => onHome('rm /run/krg/failpoints/criu-dump'));
  }

  const awaitProcess = (pattern: string, exists: boolean): Promise<unknown> =>
    eventually(
      () => onHome(`pgrep ${pattern} || :`),
      (found) => (found !== '') === exists,
    );

  test('gains nothing by taking over the CRIU that dumps it, even after an agent restart', async () => {
    const neighbor = await startShell('krgrun --node n3', '/srv/anna/other');
    await migrateTo(lab, neighbor.pid, 'n1');
    const { pid } = await startTainted();
    await restartHomeAgent();
    const attack = `exec >/tmp/loot; echo ran; cat /proc/${neighbor.pid}/root/srv/anna/private
      perl -e 'exit(syscall(250, 0, -4, 0) < 0)' && echo keyring; setsid sleep 987 &`;
    const lootOf = async (command: string): Promise<string[]> =>
      (await onHome(`${command} >/dev/null && cat /tmp/loot && rm /tmp/loot`)).split('\n');
    await withHostileCriu('exec sleep 986', async () => {
      const outcome = migrationOutcome(pid, 'n3');
      await awaitProcess('-fx "sleep 986"', true);
      await onHome('kill -9 $(pgrep -ox krg-criu-worker)');
      await awaitProcess('-f "^/bin/bash /tmp/evil-criu"', false);
      await onHome('kill $(pgrep -fx "sleep 986")');
      expect(await outcome).toMatch(refusalText('criu-dump-failed'));
    });
    await withHostileCriu(attack, async () => {
      expect(await lootOf(`checkpoint ${neighbor.pid}`)).toEqual(['ran', 'CANARY', 'keyring']);
      expect(await lootOf(`checkpoint ${pid}`)).toEqual(['ran']);
      expect(await lootOf(`migrate ${pid} n3`)).toEqual(['ran']);
    });
    await awaitProcess('-fx "sleep 987"', false);
    await awaitProcess(`-f "[k]rg-shim ${pid} "`, false); // includes the launcher
  }, 120_000);

  test('is not dumped without its launcher, and keeps running', async () => {
    const shell = await startTainted();
    await onHome('kill -9 $(pgrep -nx krg-dump-launch)');
    expect(await migrationOutcome(shell.pid, 'n3')).toMatch(
      refusalText('criu-dump-failed', 'krg-dump-launch'),
    );
    expect(await shell.run('echo alive')).toBe('alive');
  }, 120_000);

  test('gets no privileged scheduling attributes from its deputy', async () => {
    const shell = await startTainted();
    const before = await shell.run('nice');
    await onHome(`chrt -r -p 1 ${shell.pid}; renice -n -3 -p ${shell.pid}`);
    await eventually(
      () => onHome('krgadm log'),
      (log) =>
        /new values of its deputy: scheduling policy/.test(log) && /of its deputy: .*nice value/.test(log),
    );
    expect(await shell.run('echo $(nice) $(chrt -p $$ | cut -d: -f2)')).toBe(`${before} SCHED_OTHER 0`);
  }, 120_000);

  // The tree could hold the kernel lock of such a directory, by listing the directory into a stalled page.
  test('shares no directory with the node', async () => {
    const listDevices = 'cut -d" " -f3 /proc/self/mountinfo';
    const nodeDevices = (await lab.output('n1', ['sh', '-c', listDevices])).split('\n');
    const listMounts =
      'while read -r _ _ device _ path rest; do [ -d $path ] && echo $device $path $rest; done';
    const shell = await startTainted();
    const mounts = (await shell.run(`${listMounts} </proc/self/mountinfo`)).split('\n');
    expect(mounts).toContainEqual(expect.stringContaining(' /sys '));
    expect(mounts.filter((line) => line.includes(' sysfs '))).toEqual([]); // all instances share one lock
    expect(await shell.run('cat /sys/devices/system/cpu/online')).toMatch(/^0/);
    expect(mounts.filter((line) => nodeDevices.includes(line.split(' ')[0] ?? ''))).toEqual([]);
  }, 120_000);

  // The tree can take over that CRIU, and so list every directory that CRIU has a descriptor of.
  test('gives its dumping CRIU no directory of the cgroup file system', async () => {
    const shell = await startTainted();
    await shell.run('sleep 985 & true');
    await withHostileCriu('stat -f -c %T /proc/$$/fd/*/ >/tmp/loot', async () => {
      expect(await migrationOutcome(shell.pid, 'n3')).toBe('migrated');
    });
    expect(new Set((await onHome('cat /tmp/loot; rm /tmp/loot')).split('\n'))).toEqual(new Set(['tmpfs']));
    expect(await shell.run('kill %1; wait %1 2>/dev/null; echo $?')).toBe('143');
  }, 120_000);

  test("shares no sandbox with the user's other tainted trees", async () => {
    const other = await startShell('krgrun --allow-untrusted --node n2', '/srv/anna/other');
    const shell = await startTainted();
    await migrateTo(lab, other.pid, 'n1');
    expect(await other.run('cat private')).toBe('CANARY');
    expect(await shell.run('cat ../other/private')).toMatch(/Permission denied$/);
    expect(await shell.run(`cat /proc/${other.pid}/cwd/private`)).toMatch(/No such file or directory$/);
  }, 120_000);

  test("cannot open the node's files through a forged image", async () => {
    const shell = await startShell('krgrun --allow-untrusted --node n2');
    // CRIU's working directory is its image directory, which lies outside the sandbox.
    const forged = '/proc/self/cwd/../../../../../../srv/anna/private';
    const decoy = '/srv/anna/job/'.padEnd(forged.length, 'x');
    await shell.run(`echo DECOY! >${decoy}; chmod 600 ${decoy}; exec 7<${decoy}`);
    await hostile.run(`patch('agent/migration/source/send-images', 'finishSending', (original) => (agent, tree, ...rest) => {
      const [fs, file] = [require('node:fs'), tree.directory + '/files.img'];
      const image = fs.readFileSync(file, 'latin1');
      hostile.isForged = image.includes('${decoy}');
      fs.writeFileSync(file, image.replace('${decoy}', '${forged}'), 'latin1');
      return original(agent, tree, ...rest);
    })`);
    // The mode of the parent directory would stop this path too, but must not be the only obstacle.
    await onHome('mkdir -p /run/krg/images; chmod 711 /run/krg/images');
    const outcome = await migrationOutcome(shell.pid, 'n1');
    expect(await hostile.run('return hostile.isForged')).toBe(true);
    expect(await shell.run('cat <&7')).toBe('DECOY!');
    expect(outcome).toMatch(refusalText('criu-restore-failed'));
  }, 120_000);

  test.each(['n1', 'n3'])(
    'leaves no process on %s after its end',
    async (node) => {
      const shell = await startTainted();
      if (node !== 'n1') await migrateTo(lab, shell.pid, node);
      await shell.run(`(setsid sleep 984 </dev/null &>/dev/null & ${untilExecuted('sleep')})`);
      const findSurvivor = (): Promise<string> =>
        lab.output(node, ['sh', '-c', 'pgrep -fx "sleep 984" || :']);
      await eventually(findSurvivor, (found) => found !== '');
      await onHome(`kill ${shell.pid}`);
      await eventually(findSurvivor, (found) => found === '', 60_000);
      expect(await lab.output(node, ['krgadm', 'log'])).toContain(
        `${shell.pid} (bash) was killed: only children`,
      );
    },
    120_000,
  );

  test('leaves no process at home after it has migrated on', async () => {
    const shell = await startTainted();
    await shell.run(`(setsid sleep 983 </dev/null &>/dev/null & ${untilExecuted('sleep')})`);
    await awaitProcess('-fx "sleep 983"', true);
    await migrateTo(lab, shell.pid, 'n3');
    await eventually(
      () => onHome('pgrep -fx "sleep 983" || :'),
      (found) => found === '',
      60_000,
    );
    expect(await onHome('krgadm log')).toContain(`${shell.pid} (bash) left behind`);
    expect(await shell.run('echo alive')).toBe('alive');
  }, 120_000);

  test('passes the taint to its children and its checkpoints', async () => {
    const shell = await startTainted();
    const child = Number(await shell.run('sleep 600 </dev/null &>/dev/null & echo $!'));
    expect((await lab.exec('n1', ['checkpoint', String(child)])).stderr).toMatch(
      refusalText('tainted-descendant'),
    );
    expect(await migrationOutcome(child, 'n3')).toMatch(refusalText('tainted-descendant', child, shell.pid));
    await onHome(`checkpoint --kill ${shell.pid}`);
    expect((await asUser(lab, 'n1', `restart ${shell.pid}`)).stderr).toMatch(
      refusalText('restart-tainted', 'n2'),
    );
  }, 120_000);
});

test('keeps the terminal of a tainted tree working at home', async () => {
  const command = `cd /srv/anna/job; krgrun --allow-untrusted --node n2 bash -c 'echo pid $$; read -r line; test -t 0 && echo "got $line" >/dev/tty'; :`;
  const run = lab.spawn('n1', [...setprivFor(ANNA), 'script', '-qec', command, '/dev/null'], { cwd: '/' });
  started.push(run);
  await migrateTo(lab, Number((await run.waitForOutput(/pid (\d+)\r/))[1]), 'n1');
  run.stdin.write('input\n');
  await run.waitForOutput(/got input/);
}, 90_000);

test('enforces the lock and the node sets at home, whatever the untrusted node does', async () => {
  const { pid } = await startShell('krgrun --allow-untrusted --lock --deny n3 --node n2');
  const onUntrusted = (script: string): Promise<string> =>
    lab.output('n2', ['sh', '-c', script], { cwd: '/' });
  const sendHome = async (): Promise<string> =>
    (await lab.exec('n2', ['migrate', String(pid), 'home'])).stderr;
  await onUntrusted(`krgcapset --unlock --pid ${pid}; krgadm deny ${pid} none`);
  expect(await sendHome()).toMatch(refusalText('locked-by-user', pid));
  await onHome(`krgcapset --unlock --pid ${pid}`);
  expect(await migrationOutcome(pid, 'n3')).toMatch(refusalText('node-not-allowed', 'n3'));
  // A change takes effect even if the untrusted node rejects the change.
  await hostile.forge('Capabilities', "() => { throw { code: 13, details: 'no' }; }");
  await lab.output('n3', ['krgadm', 'deny', String(pid), 'n1']);
  expect(await sendHome()).toMatch(refusalText('node-not-allowed', 'n1'));
  expect(await locateProcess(lab, pid)).toBe('n2');
  // The next node gets the home's node sets, and not those of the untrusted node.
  await migrateTo(lab, pid, 'n3');
  await expectExplanation(pid, 'denies n1');
}, 120_000);

test('gives a returning tree the capabilities that the home has recorded', async () => {
  const { pid } = await startShell('krgrun --allow-untrusted --node n2');
  const capabilities = (): Promise<string> => onHome(`krgcapset --pid ${pid} --show`);
  await onHome(`krgcapset --pid ${pid} -e -DISTANT_FORK`);
  const recorded = await capabilities();
  await lab.output('n2', ['krgcapset', '--pid', String(pid), '-e', '+DISTANT_FORK,USE_REMOTE_MEMORY']);
  expect(await capabilities()).not.toBe(recorded);
  await migrateTo(lab, pid, 'n3');
  expect(await capabilities()).toBe(recorded);
}, 120_000);

// The file server is stopped, so no invalidation can be on time.
test('shows the file changes that preceded a krgkill to a child on an untrusted node', async () => {
  const reader = `import mmap, os, signal
if os.fork(): os.wait(); os._exit(0)
data = mmap.mmap(os.open("signaled", 0), 0, prot=mmap.PROT_READ)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
def read_after_signal(): signal.sigwait([signal.SIGUSR1]); return data[:]
signal.raise_signal(signal.SIGUSR1); read_after_signal()
print(os.getpid(), flush=True); print(read_after_signal().decode())`;
  const run = startAsUser(
    lab,
    'n1',
    `cd /srv/anna/job; printf old >signaled; krgrun --allow-untrusted --node n2 ${PYTHON} -c '${reader}'`,
  );
  started.push(run);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/, COMMAND_TIMEOUT_MS);
  await onHome(`servers=$(pgrep -u ${ANNA} -f 'krg-homef[s] home'); kill -STOP $servers
    printf new 1<>/srv/anna/job/signaled; krgkill -USR1 ${pid} & sleep 0.5; kill -CONT $servers; wait $!`);
  expect((await run.result()).stdout).toBe(`${pid}\nnew\n`);
});

test('lets an untrusted node answer no signal or wait for a child that has left for a trusted node', async () => {
  const shell = await startShell('krgrun --allow-untrusted --node n2');
  const child = await shell.run(`sleep 600 & ${untilExecuted('sleep')}; echo $!`);
  await migrateTo(lab, shell.pid, 'n3');
  await hostile.forge('Control', '(_reply, { targets }) => ({ results: targets.map(() => ({ errno: 0 })) })');
  await hostile.forge('AwaitExit', '() => ({ statusKnown: true, status: 0 })');
  expect((await lab.exec('n1', ['timeout', '2', 'krgwait', child], { cwd: '/' })).code).toBe(124);
  await onHome(`krgkill -9 ${child}`);
  expect(await shell.run(`wait ${child}; echo status $?`)).toMatch(/status 137$/);
}, 90_000);
