// Kills the helper processes of a sandbox, the namespaces in which a migrated program sees its home node's
// files and network. A job (a program with the SURVIVE capability) must restart from its checkpoint. Any
// other program must get an error instead of hanging, and must outlast a partition.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, scratchDirectory, waitForLease } from '../../helpers/migration';
import { waitUntilConnected } from '../../helpers/node-client';
import type { TestProcess } from '../../helpers/running';

const TIMEOUT_MS = 90_000;
const HELPER_UID = 65_533;

// Fails as soon as its files are unavailable, and otherwise runs until the file `done` exists.
const PROGRAM = `
  $| = 1; print "$$\\n";
  until (-e "done") { opendir my $directory, "." or die "opendir: $!"; closedir $directory; select undef, undef, undef, 0.05 }
  print "finished\\n"; exit 7`;

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 2, disks: 'own', deadAfterS: 5 });
  const configure = "sed -i 's/^partition_timeout_s = .*/partition_timeout_s = 36000/' /run/krg/krg.toml";
  await lab.output('n1', ['sh', '-c', `${configure}; pkill -HUP -o -f '^krgd --config'`], { cwd: '/' });
}, 60_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Program {
  readonly run: TestProcess;
  readonly pid: string;
  readonly sandbox: { readonly id: string; readonly holderPid: number };
}

async function startOnN2(command: readonly string[], cwd = scratch.path): Promise<Program> {
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', ...command], { cwd });
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  const record = await lab.output('n2', ['cat', `/run/krg/state/guests/${pid}.json`]);
  return { run, pid, sandbox: (JSON.parse(record) as Program).sandbox };
}

// Runs a script in n2's guest namespace, in which the sandbox's record names the holder.
const runInGuestNamespace = (script: string): Promise<string> =>
  lab.output('n2', ['sh', '-c', 'nsenter -p -m -t $(cat /run/krg/guest.pid) sh -c "$0"', script], {
    cwd: '/',
  });

const killProxy = (node: string, role: string, { sandbox }: Program): Promise<string> =>
  lab.output(node, ['pkill', '-KILL', '-f', `[k]rg-netproxy ${role} ${sandbox.id}`]);

// Kills the children of an endpoint's oldest process that match pkill's `selection`.
const killChild = (node: string, endpoint: string, selection: string): Promise<string> =>
  lab.output(node, ['sh', '-c', `pkill -KILL -P $(pgrep -o ${endpoint}) ${selection}`]);

const killServerHelper = ({ sandbox }: Program, selection: string): Promise<string> =>
  killChild('n1', `-f '[k]rg-homefs home ${sandbox.id}'`, selection);

// The port holder runs as the program's user, who is root here.
const killProxyHelper = ({ sandbox }: Program, uid: number): Promise<string> =>
  killChild('n2', `-u ${HELPER_UID} -f '[k]rg-netproxy remote ${sandbox.id}'`, `-u ${uid}`);

const waitForRecordField = ({ pid }: Program, field: string): Promise<string> =>
  eventually(
    () => lab.output('n1', ['cat', `/run/krg/state/homes/${pid}.json`]),
    (record) => record.includes(`"${field}"`),
    TIMEOUT_MS,
  );

async function startCheckpointedJob(directory: string): Promise<Program> {
  const job = await startOnN2(['--survive', 'perl', '-e', PROGRAM], directory);
  await lab.output('n1', ['checkpoint', job.pid]);
  await waitForLease(lab, job.pid, TIMEOUT_MS);
  return job;
}

const HELPERS: readonly (readonly [string, (program: Program) => Promise<string>])[] = [
  [
    'remote supervisor',
    ({ sandbox }) => runInGuestNamespace(`kill -9 $(ps -o ppid= -p ${sandbox.holderPid})`),
  ],
  ['namespace holder', ({ sandbox }) => runInGuestNamespace(`kill -9 ${sandbox.holderPid}`)],
  ['remote network proxy', (program) => killProxy('n2', 'remote', program)],
  ['address helper', (program) => killProxyHelper(program, HELPER_UID)],
  ['krg-busy', (program) => killServerHelper(program, '-x krg-busy')],
  ['shield helper', (program) => killServerHelper(program, `-u ${HELPER_UID} -x krg-homefs`)],
  [
    'file server',
    ({ sandbox }) => lab.output('n1', ['pkill', '-KILL', '-f', `[k]rg-homefs home ${sandbox.id}`]),
  ],
];

test.each(HELPERS)(
  "restarts a job whose %s is killed, and spares the user's other program on that node",
  async (_, kill) => {
    const directory = mkdtempSync(join(scratch.path, 'job'));
    const neighbor = await startOnN2(['perl', '-e', PROGRAM], directory);
    const job = await startCheckpointedJob(directory);
    await kill(job);
    await waitForRecordField(job, 'restarted');
    writeFileSync(join(directory, 'done'), '');
    for (const { run, pid } of [job, neighbor])
      expect(await run.result(TIMEOUT_MS)).toMatchObject({
        code: 7,
        stdout: `${pid}\nfinished\n`,
        stderr: '',
      });
  },
  3 * TIMEOUT_MS,
);

test(
  'restarts a job whose shim is killed between the dump of a checkpoint and its description',
  async () => {
    const failpoint = '/run/krg/failpoints/checkpoint-dumped';
    const directory = mkdtempSync(join(scratch.path, 'job'));
    const job = await startOnN2(['--survive', 'perl', '-e', PROGRAM], directory);
    const waitUntil = (node: string, condition: string): Promise<unknown> =>
      eventually(
        () => lab.exec(node, ['sh', '-c', condition]),
        ({ code }) => code === 0,
        TIMEOUT_MS,
      );
    await waitUntil('n1', `krgadm log | grep '${job.pid} .*first checkpoint'`);
    await lab.output('n2', ['sh', '-c', `echo pause > ${failpoint}`]);
    const checkpointing = lab.spawn('n1', ['checkpoint', job.pid]);
    await waitUntil('n2', `test -e ${failpoint}.reached`);
    await lab.output('n2', ['sh', '-c', 'kill -9 $(pgrep -n -x krg-shim-relay)']);
    await waitUntil('n2', `! test -e /run/krg/state/guests/${job.pid}.json`);
    await lab.output('n2', ['rm', '-f', failpoint, `${failpoint}.reached`]);
    await checkpointing.result(TIMEOUT_MS);
    writeFileSync(join(directory, 'done'), '');
    expect(await job.run.result(TIMEOUT_MS)).toMatchObject({ code: 7, stdout: `${job.pid}\nfinished\n` });
  },
  4 * TIMEOUT_MS,
);

test(
  'ends an idle program whose file server is killed',
  async () => {
    const { run, sandbox } = await startOnN2(['perl', '-e', '$| = 1; print "$$\\n"; sleep']);
    await lab.output('n1', ['pkill', '-KILL', '-f', `[k]rg-homefs home ${sandbox.id}`]);
    expect(await run.result(TIMEOUT_MS)).toMatchObject({ code: 137 });
  },
  2 * TIMEOUT_MS,
);

test(
  "replaces a file server whose supervisor was killed, for the user's next sandbox",
  async () => {
    const idle = ['perl', '-e', '$| = 1; print "$$\\n"; <STDIN>'];
    const first = await startOnN2(idle);
    await lab.output('n1', ['pkill', '-KILL', '-o', '-f', `[k]rg-homefs home ${first.sandbox.id}`]);
    await runInGuestNamespace(`kill -9 ${first.sandbox.holderPid}`);
    expect((await first.run.result(TIMEOUT_MS)).code).toBe(137);
    await eventually(
      () => lab.exec('n1', ['test', '-e', `/run/krg/state/homes/${first.pid}.json`]),
      ({ code }) => code !== 0,
    );
    const second = await startOnN2(idle);
    second.run.stdin.end();
    expect((await second.run.result(TIMEOUT_MS)).code).toBe(0);
  },
  3 * TIMEOUT_MS,
);

const SERVER = `
import socket
server = socket.create_server(('127.0.0.1', 7010)); print('listening', flush=True)
connections = []
while True: connections.append(server.accept())`;

// Waits on a connection to the home node, and on a connection to itself.
const CLIENT = `
import os, socket
listener = socket.create_server(('127.0.0.1', 0))
sender = socket.create_connection(listener.getsockname()); receiver = listener.accept()[0]
outside = socket.create_connection(('127.0.0.1', 7010)); print(os.getpid(), flush=True)
for connection in outside, receiver:
    try: connection.recv(1)
    except ConnectionError: print('aborted')
socket.create_connection(('127.0.0.1', 7010)); print('reconnected')`;

test(
  'aborts the connections of a killed network proxy, even if an earlier agent started the proxy',
  async () => {
    const server = lab.spawn('n1', ['python3', '-c', SERVER]);
    await server.waitForOutput(/listening/, TIMEOUT_MS);
    const client = await startOnN2(['python3', '-c', CLIENT]);
    await lab.output('n2', ['pkill', '-KILL', '-o', '-f', '^krgd --config']);
    await killProxy('n2', 'remote', client);
    expect((await client.run.result(TIMEOUT_MS)).stdout).toBe(
      `${client.pid}\naborted\naborted\nreconnected\n`,
    );
    server.kill();
    await waitUntilConnected(lab, ['n1', 'n2']);
  },
  3 * TIMEOUT_MS,
);

// Waits for the end of a connection to the home node, and then until the server's port is reserved.
const BINDER = `
import errno, os, socket, time
outside = socket.create_connection(('127.0.0.1', 7011)); print(os.getpid(), flush=True)
try: outside.recv(1)
except ConnectionError: print('aborted')
try:
    while True: socket.socket().bind(('127.0.0.1', 7011)); time.sleep(0.1)
except OSError as error: print(errno.errorcode[error.errno])`;

test(
  "reserves the home node's ports again after the port holder was killed",
  async () => {
    const server = lab.spawn('n1', ['python3', '-c', SERVER.replace('7010', '7011')]);
    await server.waitForOutput(/listening/, TIMEOUT_MS);
    const client = await startOnN2(['python3', '-c', BINDER]);
    await killProxyHelper(client, 0);
    expect((await client.run.result(TIMEOUT_MS)).stdout).toBe(`${client.pid}\naborted\nEADDRINUSE\n`);
    server.kill();
  },
  3 * TIMEOUT_MS,
);

test(
  'lets a program wait out a partition, shows the reason, and lets the user end a waiting program',
  async () => {
    const directory = mkdtempSync(join(scratch.path, 'partition'));
    const waiting = await startOnN2(['perl', '-e', PROGRAM], directory);
    const terminated = await startOnN2(['perl', '-e', PROGRAM], directory);
    await lab.partition('n1', 'n2');
    await lab.output('n1', ['kill', terminated.pid]);
    // The signal takes effect after `remote_timeout_s`.
    expect(await terminated.run.result(TIMEOUT_MS)).toMatchObject({ code: 128 + 15 });
    await eventually(
      () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'node,stat,cantmove', '-p', waiting.pid]),
      ({ stdout }) => /^n2 +F +n2 is unreachable: .* another [\d.]+h/.test(stdout),
      TIMEOUT_MS,
    );
    await lab.heal();
    writeFileSync(join(directory, 'done'), '');
    expect(await waiting.run.result(TIMEOUT_MS)).toMatchObject({
      code: 7,
      stdout: `${waiting.pid}\nfinished\n`,
    });
    // The program's connections recover independently of the agents' connection, which the next test needs.
    await waitUntilConnected(lab, ['n1', 'n2']);
  },
  4 * TIMEOUT_MS,
);

test(
  "restarts a job during a partition, and spares the user's other program on the unreachable node",
  async () => {
    const directory = mkdtempSync(join(scratch.path, 'failover'));
    const script = 'exec 3>> result; echo before >&3; echo $$; read line; echo $line >&3';
    const job = await startCheckpointedJob(directory);
    const neighbor = await startOnN2(['sh', '-c', script], directory);
    await lab.partition('n1', 'n2');
    await waitForRecordField(job, 'restarted').finally(() => lab.heal());
    await waitUntilConnected(lab, ['n1', 'n2']);
    neighbor.run.stdin.end('after\n');
    expect(await neighbor.run.result(TIMEOUT_MS)).toMatchObject({ code: 0, stderr: '' });
    expect(await lab.output('n1', ['cat', join(directory, 'result')])).toBe('before\nafter');
    writeFileSync(join(directory, 'done'), '');
    expect(await job.run.result(TIMEOUT_MS)).toMatchObject({ code: 7, stdout: `${job.pid}\nfinished\n` });
  },
  5 * TIMEOUT_MS,
);

const LATE_WRITER = `
  $| = 1; open my $file, ">>", "result" or die; $SIG{USR1} = sub { syswrite $file, "stale\\n" };
  print "$$\\n"; sleep while 1`;

test(
  'rejects the pending write of a program that was killed during a partition',
  async () => {
    const directory = mkdtempSync(join(scratch.path, 'killed'));
    const neighbor = await startOnN2(['sh', '-c', 'echo $$; read line; echo $line >> result'], directory);
    const { run, pid } = await startOnN2(['perl', '-e', LATE_WRITER], directory);
    const waitUntilForgotten = (node: string, records: string): Promise<unknown> =>
      eventually(
        () => lab.exec(node, ['test', '-e', `/run/krg/state/${records}/${pid}.json`]),
        ({ code }) => code === 1,
        TIMEOUT_MS,
      );
    await lab.partition('n1', 'n2');
    await runInGuestNamespace(`kill -USR1 ${pid}`);
    await lab.output('n1', ['kill', '-KILL', pid]);
    expect((await run.result(TIMEOUT_MS)).code).toBe(137);
    await waitUntilForgotten('n1', 'homes');
    await lab.heal();
    await waitUntilForgotten('n2', 'guests');
    neighbor.run.stdin.end('neighbor\n');
    expect((await neighbor.run.result(TIMEOUT_MS)).code).toBe(0);
    expect(await lab.output('n1', ['cat', join(directory, 'result')])).toBe('neighbor');
    await waitUntilConnected(lab, ['n1', 'n2']);
  },
  5 * TIMEOUT_MS,
);

test('a node accepts guests again after its krg-init was killed', async () => {
  const before = await startOnN2(['perl', '-e', PROGRAM]);
  await lab.output('n2', ['sh', '-c', 'kill -9 $(cat /run/krg/guest.pid)']);
  expect((await before.run.result(TIMEOUT_MS)).code).toBe(137);
  await eventually(
    () => lab.output('n2', ['krgadm', 'log']),
    (log) => log.includes('krg-init exited'),
    TIMEOUT_MS,
  );
  const after = await startOnN2(['sh', '-c', 'echo $$; exec cat']);
  await lab.output('n1', ['migrate', after.pid, 'n1']);
  after.run.stdin.end();
  expect((await after.run.result()).code).toBe(0);
}, 180_000);

describe('a program that has returned home with a connection', () => {
  const CONNECTED_ECHO = `
    use IO::Socket::INET; $| = 1;
    $listener = IO::Socket::INET->new(Listen => 1, LocalAddr => "127.0.0.1") or die;
    print "$$ ", $listener->sockport, "\\n";
    $connection = $listener->accept; print $connection $_ while <$connection>`;
  const CLIENT = `
    use IO::Socket::INET; $| = 1; $connection = IO::Socket::INET->new("127.0.0.1:$ARGV[0]") or die;
    while (<STDIN>) { print $connection $_; print scalar <$connection> }`;

  async function startConnected(): Promise<{ run: TestProcess; pid: string; client: TestProcess }> {
    const run = lab.spawn('n1', ['krgrun', '--node', 'n2', 'perl', '-e', CONNECTED_ECHO], { cwd: '/' });
    const [, pid = '', port = ''] = await run.waitForOutput(/^(\d+) (\d+)\n/, TIMEOUT_MS);
    const client = lab.spawn('n1', ['perl', '-e', CLIENT, port], { cwd: '/' });
    client.stdin.write('remote\n');
    await client.waitForOutput(/remote/, TIMEOUT_MS);
    return { run, pid, client };
  }

  async function startReturned(): Promise<{ program: Program; client: TestProcess }> {
    const { run, pid, client } = await startConnected();
    await lab.output('n1', ['migrate', pid, 'n1']);
    const record = await lab.output('n1', ['cat', `/run/krg/state/guests/${pid}.json`]);
    return { program: { run, pid, sandbox: (JSON.parse(record) as Program).sandbox }, client };
  }

  test('outlives a helper of the file server, whose files the program does not use', async () => {
    const { program, client } = await startReturned();
    await killServerHelper(program, '-x krg-busy');
    await lab.output('n1', ['sleep', '1']); // time for the server to exit wrongly
    await lab.output('n1', ['pgrep', '-f', `[k]rg-homefs home ${program.sandbox.id}`]);
    client.stdin.end('home\n');
    expect((await client.result(TIMEOUT_MS)).stdout).toBe('remote\nhome\n');
    expect((await program.run.result(TIMEOUT_MS)).code).toBe(0);
  });

  // A proxy that waits for its connections to drain takes a minute.
  test('is killed promptly when the file server and with it the network proxy are gone', async () => {
    const { program, client } = await startReturned();
    await lab.output('n1', ['pkill', '-KILL', '-f', `[k]rg-homefs home ${program.sandbox.id}`]);
    expect((await program.run.result(45_000)).code).not.toBe(0);
    client.stdin.end();
    await client.result(TIMEOUT_MS);
  });

  test('leaves no sandbox behind if the agent is killed while it prepares the return', async () => {
    const { run, pid, client } = await startConnected();
    const failpoint = '/run/krg/failpoints/home-prepared';
    await lab.output('n1', ['sh', '-c', `echo exit > ${failpoint}; migrate ${pid} n1; rm ${failpoint}`]);
    await waitUntilConnected(lab, ['n1', 'n2']);
    client.stdin.end('again\n');
    expect((await client.result(TIMEOUT_MS)).stdout).toBe('remote\nagain\n');
    await run.result(TIMEOUT_MS);
    await eventually(
      () => lab.exec('n1', ['pgrep', '-af', '[k]rg-netproxy remote']),
      ({ stdout }) => stdout === '',
      TIMEOUT_MS,
    );
  }, 240_000);
});
