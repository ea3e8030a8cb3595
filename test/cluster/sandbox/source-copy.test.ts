// Tests that a resumed program does not conflict with the frozen copy on the source, even if the copy ends late.
// Covers listening ports, socket files, locks and written files.
import { ATTACKER, setprivFor } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { migrateTo } from '../../helpers/migration';
import { withTun } from '../../helpers/tun';

const FAILPOINTS = '/run/krg/failpoints';
/** Listens, closes the port immediately after a migration, and prints the result of a connection attempt. */
const CLOSE_AFTER_MIGRATION = `
import errno, os, socket, time
server, network = socket.create_server(('127.0.0.1', 0)), os.readlink('/proc/self/ns/net')
address = server.getsockname()
print('listening', os.getpid(), flush=True)
while os.readlink('/proc/self/ns/net') == network: time.sleep(0.001)
server.close()
with socket.socket() as client: result = errno.errorcode.get(client.connect_ex(address), 'connected')
open(f'/tmp/result-{os.getpid()}', 'w').close()
print(result)`;
/**
 * Executes argv[1], waits for a migration, and immediately executes argv[2]. Prints the outcome, and repeats with
 * a new directory.
 */
const CHECK_AFTER_MIGRATIONS = `
import fcntl, itertools, os, socket, subprocess, sys, tempfile, time
ballast = os.urandom(16 << 20)
time.sleep(0.1)  # a socket's directory must be provably newer than the process
for hop in itertools.count():
    directory, network = tempfile.mkdtemp(), os.readlink('/proc/self/ns/net')
    path = directory + '/file'
    exec(sys.argv[1])
    print('ready', hop, os.getpid(), directory, flush=True)
    while os.readlink('/proc/self/ns/net') == network: time.sleep(0.001)
    try: held.close(); exec(sys.argv[2]); print('outcome ok')
    except OSError as error: print('outcome', error.strerror)
    held.close()`;
const TAKE_FLOCK = "held = open(path, 'w'); fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)";
const takePosixLock = (type: string): string =>
  `held = open(path, 'w+'); fcntl.lockf(held, fcntl.${type} | fcntl.LOCK_NB)`;
const WRITE_PROGRAM = "held = open(path, 'wb'); held.write(open('/bin/true', 'rb').read())";
const RUN_WRITTEN_PROGRAM = 'os.chmod(path, 0o755); subprocess.run(path)';

let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 3, disks: 'own' });
});
afterAll(() => lab.stop());

const atHome = (line: string): Promise<string> => lab.output('n1', ['sh', '-c', line], { cwd: '/' });

withTun('closes a port of which the frozen original process still has a copy', async () => {
  const command = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', CLOSE_AFTER_MIGRATION];
  const run = lab.spawn('n1', command, { cwd: '/' });
  const pid = Number((await run.waitForOutput(/listening (\d+)\n/))[1]);
  const failpoint = `${FAILPOINTS}/source-injecting`;
  await atHome(`mkdir -p ${FAILPOINTS}; echo pause > ${failpoint}`);
  const migration = migrateTo(lab, pid, 'n2');
  await atHome(`until [ -e /tmp/result-${pid} ]; do sleep 0.05; done; rm ${failpoint}`);
  await migration;
  expect((await run.result()).stdout).toMatch(/\nECONNREFUSED\n$/);
});

const RESOURCES = [
  [
    'a socket file',
    'postcopy',
    'held = socket.socket(socket.AF_UNIX); held.bind(path); held.listen()',
    'os.unlink(path); os.rmdir(directory)',
  ],
  ['a flock lock', 'postcopy', TAKE_FLOCK, TAKE_FLOCK],
  ['a POSIX lock', 'postcopy', takePosixLock('LOCK_SH'), takePosixLock('LOCK_EX')],
  [
    'an executable that is open for writing',
    'postcopy',
    `${WRITE_PROGRAM}; os.chmod(path, 0o755)`,
    'subprocess.run(path)',
  ],
  ['a written file that becomes executable', 'copy', WRITE_PROGRAM, RUN_WRITTEN_PROGRAM],
] as const;

/** Delays the end of the next source copy on a node. `delayed` resolves after the delay. */
async function delaySource(node: string): Promise<{ delayed: Promise<unknown> }> {
  const file = `${FAILPOINTS}/source-injecting`;
  const script = `rm -f ${file}.reached; echo pause >${file}; echo armed
    until [ -e ${file}.reached ]; do sleep 0.02; done; sleep 0.15; rm ${file}`;
  const run = lab.spawn(node, ['sh', '-c', script], { cwd: '/' });
  await run.waitForOutput(/armed/);
  return { delayed: run.result() };
}

for (const [resource, mode, acquire, check] of RESOURCES)
  withTun(`releases the source's copy of ${resource} before the program resumes`, async () => {
    const command = [
      ...setprivFor(ATTACKER),
      '/usr/bin/python3',
      '-c',
      CHECK_AFTER_MIGRATIONS,
      acquire,
      check,
    ];
    const run = lab.spawn('n1', command, { cwd: '/' });
    const pid = (await run.waitForOutput(/ready 0 (\d+) /))[1] ?? '';
    const targets = ['n2', 'n3', 'n1', 'n2'];
    for (const [hop, target] of targets.entries()) {
      const { delayed } = await delaySource(targets[hop - 1] ?? 'n1');
      await Promise.all([atHome(`migrate --mode ${mode} ${pid} ${target}`), delayed]);
      await run.waitForOutput(new RegExp(`ready ${hop + 1}`));
    }
    await atHome(`kill ${pid}`);
    expect((await run.result()).stdout.match(/(?<=outcome ).*/g)).toEqual(targets.map(() => 'ok'));
  });

withTun('waits for the file server to close a written file before the program resumes at home', async () => {
  const python = ['/usr/bin/python3', '-c', CHECK_AFTER_MIGRATIONS, WRITE_PROGRAM, RUN_WRITTEN_PROGRAM];
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...python], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/ready 0 (\d+) /))[1]);
  await migrateTo(lab, pid, 'n2');
  const directory = (await run.waitForOutput(/ready 1 \d+ (\S+)\n/))[1] ?? '';
  const delayClose = `echo tracer $$
    for worker in $(pgrep -x krg-homefs); do ls -l /proc/$worker/fd | grep -q ${directory}/file && server=$worker; done
    exec strace -f -P ${directory}/file -e trace=close -e inject=close:delay_enter=200ms -p $server 2>&1`;
  const tracer = lab.spawn('n1', ['sh', '-c', delayClose], { cwd: '/' });
  const tracerPid = (await tracer.waitForOutput(/tracer (\d+)\n[^]*attached/))[1] ?? '';
  await migrateTo(lab, pid, 'n1');
  await Promise.all([run.waitForOutput(/ready 2/), tracer.waitForOutput(/DELAYED/)]);
  await atHome(`kill ${pid} ${tracerPid}`);
  await tracer.result();
  expect((await run.result()).stdout.match(/(?<=outcome ).*/g)).toEqual(['ok', 'ok']);
});

withTun("releases CRIU's copy of a locked file before the program resumes at home", async () => {
  const python = ['/usr/bin/python3', '-c', CHECK_AFTER_MIGRATIONS, TAKE_FLOCK, TAKE_FLOCK];
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...python], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/ready 0 (\d+) /))[1]);
  await migrateTo(lab, pid, 'n2');
  await run.waitForOutput(/ready 1/);
  const file = `${FAILPOINTS}/home-restored`;
  await atHome(`mkdir -p ${FAILPOINTS}; echo pause >${file}`);
  const migration = migrateTo(lab, pid, 'n1');
  const delayCriuExit = `until [ -e ${file}.reached ]; do sleep 0.02; done
    criu=$(grep -hs TracerPid /proc/[0-9]*/status | cut -f2 | sort -n | tail -n 1)
    exec strace -e trace=exit_group -e inject=exit_group:delay_enter=500ms -p $criu 2>&1`;
  const tracer = lab.spawn('n1', ['sh', '-c', delayCriuExit], { cwd: '/' });
  await tracer.waitForOutput(/attached/).finally(() => atHome(`rm ${file}`));
  await Promise.all([migration, tracer.result(), run.waitForOutput(/ready 2/)]);
  await atHome(`kill ${pid}`);
  expect((await run.result()).stdout.match(/(?<=outcome ).*/g)).toEqual(['ok', 'ok']);
});

/** Traces the only `sleep` process, whose zombie then remains until shortly after the end of the input. */
const DELAY_REAPING = `
import ctypes, subprocess, sys, time
PTRACE_SEIZE = 0x4206
print('result', ctypes.CDLL(None).ptrace(PTRACE_SEIZE, int(subprocess.check_output(['pgrep', '-xf', 'sleep 1000'])), 0, 0), flush=True)
sys.stdin.read(); time.sleep(0.5)`;

test('a program can return to a node on which its former copy is still a zombie', async () => {
  const run = lab.spawn('n1', ['sh', '-c', 'echo $$; exec sleep 1000'], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  await migrateTo(lab, pid, 'n2');
  const onSource = (line: string): Promise<string> => lab.output('n2', ['sh', '-c', line], { cwd: '/' });
  const file = `${FAILPOINTS}/source-injecting`;
  await onSource(`mkdir -p ${FAILPOINTS}; rm -f ${file}.reached; echo pause >${file}`);
  const migration = migrateTo(lab, pid, 'n3');
  await onSource(`until [ -e ${file}.reached ]; do sleep 0.02; done`);
  const tracer = lab.spawn('n2', ['/usr/bin/python3', '-c', DELAY_REAPING], { cwd: '/' });
  await tracer.waitForOutput(/result 0/).finally(() => onSource(`rm ${file}`));
  await migration;
  tracer.stdin.end();
  await migrateTo(lab, pid, 'n2');
  await atHome(`kill ${pid}`);
  await Promise.all([run.result(), tracer.result()]);
});
