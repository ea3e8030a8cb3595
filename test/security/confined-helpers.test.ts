// Tests the C programs that parse data from other nodes: they run without privileges, survive forged process
// lists, and are restarted after a crash. The forged lists come from a socket that takes the agent's place, so
// the tests show that the programs are safe even if the agent's own checks fail.
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { encodeRow, type ViewRow } from '../../agent/api/procfs/row-format';
import { encodeView } from '../../agent/api/procfs/sections';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { asUser, startAsUser } from '../helpers/attacker';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import type { CommandResult } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

const UID = { router: 65_532, pages: 65_531, clusterProc: 65_530 };
const FORGED_SOCKET = '/run/forged-view.sock';
const MARKER = '/run/written-by-another-node';
const HONEST_PID = 140_001;
const ACCESS_GRANTED = encodeFrame(FRAME.viewReader, encodeControl('ReaderVerdict', { isAllowed: true }));
let lab: Lab;
let forger: Server;
let forgedView: Buffer;

beforeAll(async () => {
  lab = await sharedLab();
  forger = createServer((socket) =>
    socket
      .on('error', () => undefined)
      .once('data', (request) => socket.end(request[4] === FRAME.viewReader ? ACCESS_GRANTED : forgedView)),
  ).listen(fileOf('n1', FORGED_SOCKET));
  await once(forger, 'listening');
});

afterAll(async () => {
  forger.close();
  await lab.stop();
});

const fileOf = (node: string, path: string): string => join('/proc', String(lab.initPid(node)), 'root', path);
const shell = (node: string, script: string): Promise<string> => lab.output(node, ['bash', '-c', script]);

async function pidsOf(node: string, pgrepArguments: string): Promise<string[]> {
  return (await shell(node, `pgrep ${pgrepArguments} || :`)).split('\n').filter((pid) => pid !== '');
}

function expectConfined(status: string, uid: number): void {
  const fields = new Map(status.split('\n').map((line) => line.split(/:\s*/) as [string, string]));
  const [ids, none] = [[uid, uid, uid, uid].join('\t'), '0'.repeat(16)];
  expect(Object.fromEntries(fields)).toMatchObject({ Uid: ids, Gid: ids, Groups: '' });
  expect(Object.fromEntries(fields)).toMatchObject({
    CapPrm: none,
    CapEff: none,
    NoNewPrivs: '1',
    Seccomp: '2',
  });
}

function rowOf(pid: number, changes: Partial<ViewRow> = {}): Buffer {
  return encodeRow({
    ...{ pid, tgid: pid, uid: 0, gid: 0, startTicks: 1, processor: 0, files: new Map() },
    ...{ head: `${pid} (honest) S${' 1'.repeat(18)}`, middle: '1 '.repeat(16).trim(), tail: '0 0' },
    ...{ status: `Name:\thonest\nState:\tS\nTgid:\t${pid}\nPid:\t${pid}\n`, cmdline: 'honest\0', ...changes },
  });
}

/** Makes the forger serve a node with one honest process, and with these rows and system-wide files. */
function forge(rows: readonly Buffer[], files: Record<string, string> = {}, name = 'n2'): void {
  const texts = new Map(Object.entries({ meminfo: 'MemTotal: 1024 kB\nMemFree: 1 kB\n', ...files }));
  const node = { id: 2, name, isStale: true, cpus: 1, rows: [rowOf(HONEST_PID), ...rows], texts };
  const view = encodeView([node], 1, { uptimeMs: 1000, nowMs: Date.now() }, () => 0);
  forgedView = encodeFrame(FRAME.view, view);
}

/** Runs a script as root on n1, in a mount namespace in which the forger answers instead of the agent. */
function withForger(script: string): Promise<CommandResult> {
  const replaceAgent = `mount --bind ${FORGED_SOCKET} /run/krg/view.sock`;
  return lab.exec('n1', ['unshare', '--mount', 'bash', '-c', `${replaceAgent} && { ${script}; }`]);
}

describe('a forged process list', () => {
  const longHead = `140000 (${'x'.repeat(3_000_000)}) S 1 1 1`;

  test.each([
    ['a file name', { [`../../..${MARKER}`]: 'text' }, 'n2'],
    ['a node name', {}, `../..${MARKER}`],
  ])('cannot make krgpgrep write a file through %s', async (_place, files, name) => {
    forge([], files, name);
    const { stdout } = await withForger('krgpgrep honest');
    expect((await lab.exec('n1', ['rm', '-r', MARKER])).stderr).toContain('No such file');
    expect(stdout).toBe(`${HONEST_PID}\n`);
  });

  test.each([
    ['a name beyond the buffer', rowOf(140_000, { head: longHead })],
    ['a PID beyond the limit', rowOf(2 ** 28 + 5)],
    ['a length of zero', Buffer.alloc(32)],
  ])(
    'does not keep krgpgrep from listing the other processes, despite a row with %s',
    async (_fault, row) => {
      forge([row]);
      expect(await withForger('krgpgrep honest')).toMatchObject({ code: 0, stdout: `${HONEST_PID}\n` });
    },
  );

  test('neither crashes krg-procfs nor adds files to the mount', async () => {
    forge([rowOf(140_000, { head: longHead })], { planted: 'text' });
    const { stdout } = await withForger(`${NATIVE_DIRECTORY}/krg-procfs /run/forged-proc >/dev/null 2>&1 &
      until [ -e /run/forged-proc/meminfo ]; do sleep 0.05; done
      cat /run/forged-proc/{140000/stat,${HONEST_PID}/comm}; ls /run/forged-proc/nodes/n2; umount /run/forged-proc`);
    expect(stdout).toBe('honest\nmeminfo\n');
  });
});

// The faulting process can hold a kernel lock that the agent needs.
test('krg-procfs serves a page fault while other requests wait for the agent', async () => {
  const script = `
import mmap, os, signal, subprocess, sys, time
agent = int(sys.argv[1])
file = os.open("/run/krg/proc/meminfo", os.O_RDONLY)
mapping = mmap.mmap(file, 8, prot=mmap.PROT_READ)
directories = [os.open("/run/krg/proc", os.O_RDONLY) for _ in range(32)]
os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
count_threads = lambda: len(os.listdir(f"/proc/{sys.argv[2]}/task"))
os.kill(agent, signal.SIGSTOP)
lister = subprocess.Popen(["sh", "-c", "while sleep 0.1; do ls /run/krg/proc; done >/dev/null"])
try:
    deadline = time.monotonic() + 10
    while count_threads() < 2 and time.monotonic() < deadline: time.sleep(0.01)
    for directory in directories: os.close(directory)
    print(mapping[:].decode(), count_threads())
finally:
    lister.kill()
    os.kill(agent, signal.SIGCONT)`;
  // The second thread exists only during a call to the agent.
  expect(await shell('n1', `python3 -c '${script}' $(pgrep -ox krgd) $(pgrep -ox krg-procfs)`)).toBe(
    'MemTotal 2',
  );
});

test("runs krg-procfs and krg-dispatch's router without privileges", async () => {
  const [server] = await pidsOf('n1', '-x krg-procfs');
  const [router] = await pidsOf('n1', '-n -x krg-dispatch');
  expectConfined(await shell('n1', `cat /proc/${server}/status`), UID.clusterProc);
  expectConfined(await shell('n1', `cat /proc/${router}/status`), UID.router);
  expect(await shell('n1', `ls -A /proc/${server}/root/`)).toBe('');
});

test('runs krg-pages without privileges or a file system on both nodes during a migration', async () => {
  const failpoint = fileOf('n2', '/run/krg/failpoints/target-arrived');
  const [, pid = ''] = await startAsUser(lab, 'n1', 'echo $$; exec sleep 1000').waitForOutput(/^(\d+)$/m);
  writeFileSync(failpoint, 'pause');
  const migration = lab.exec('n1', ['migrate', '--mode', 'postcopy', pid, 'n2']);
  await eventually(() => Promise.resolve(existsSync(`${failpoint}.reached`)), Boolean);
  // The source has the sender, and the target has the worker and its guard.
  for (const [node, count, brokerCapabilities] of [
    ['n1', 1, '81024'], // SYS_PTRACE, NET_ADMIN, KILL, DAC_READ_SEARCH
    ['n2', 2, '81000'], // SYS_PTRACE, NET_ADMIN
  ] as const) {
    const confined = await pidsOf(node, '-x krg-pages');
    expect(confined).toHaveLength(count);
    for (const helper of confined) {
      expectConfined(await shell(node, `cat /proc/${helper}/status`), UID.pages);
      // Neither the root directory nor an open directory leads to a file.
      expect(await shell(node, `ls -A /proc/${helper}/root/; find /proc/${helper}/fd/* -xtype d`)).toBe('');
    }
    const brokers = await pidsOf(node, '-x krg-pages-root');
    expect(brokers).toHaveLength(1);
    expect(await shell(node, `grep -E '^(CapPrm|Seccomp):' /proc/${brokers[0]}/status`)).toMatch(
      new RegExp(`^CapPrm:\t0+${brokerCapabilities}\nSeccomp:\t2`),
    );
    // Only the confined processes have the connection to the other node.
    const connections = await shell(node, 'ss -Htnp');
    expect(connections).toContain('"krg-pages"');
    expect(connections).not.toContain('"krg-pages-root"');
  }
  rmSync(failpoint);
  expect(await migration).toMatchObject({ code: 0, stderr: '' });
  await shell('n1', `kill ${pid}`);
});

describe('a killed helper', () => {
  const countInLog = (text: string): number =>
    readFileSync(join('/run', `krglab-${lab.name}`, 'n1/krgd.log'), 'utf8').split(text).length - 1;
  // Uses krg-listener, krg-spawn, krg-user-files and the port of n1.
  const MIGRATE =
    'setsid sleep 100 </dev/null &>/dev/null & sleep 0.2; migrate $! n2; s=$?; kill $!; exit $s';

  async function killAndAwaitRestart(pgrepArguments: string, name: string, use: string): Promise<void> {
    const succeeds = async (): Promise<boolean> => (await asUser(lab, 'n1', use)).code === 0;
    const findHelpers = (): Promise<string[]> => pidsOf('n1', pgrepArguments);
    await eventually(async () => (await findHelpers()).length > 0 || (await succeeds(), false), Boolean);
    const [killed, logged] = [await findHelpers(), countInLog(`restarting ${name}`)];
    await shell('n1', `kill -KILL ${killed.join(' ')}`);
    await eventually(() => Promise.resolve(countInLog(`restarting ${name}`) > logged), Boolean);
    await eventually(succeeds, Boolean);
    await eventually(findHelpers, (pids) => pids.some((pid) => !killed.includes(pid)));
  }

  test.each([
    ['krg-procfs', '-x krg-procfs', 'grep MemTotal /run/krg/proc/meminfo'],
    ['krg-listener', '-x krg-listener', 'krgps'],
    ['krg-exit-watch', '-x krg-exit-watch', 'krgrun --node n1 true'],
    ['krg-spawn', '-x krg-spawn', MIGRATE],
    ['krg-user-files', '-x krg-user-files', MIGRATE],
    ['the router', `-u ${UID.router} -x krg-dispatch`, MIGRATE],
    ['krg-dispatch', '-u 0 -x krg-dispatch', MIGRATE],
  ])('is logged and restarted: %s', (name, pgrepArguments, use) =>
    killAndAwaitRestart(pgrepArguments, name, use),
  );

  test('is logged and restarted: krg-exec-watch', async () => {
    await shell('n1', 'krgadm cluster start');
    // krg-exec-watch runs only while a process has DISTANT_FORK.
    const holder = lab.spawn('n1', ['bash', '-c', 'krgcapset -d +DISTANT_FORK; sleep 300; true']);
    await killAndAwaitRestart('-x krg-exec-watch', 'krg-exec-watch', 'true');
    holder.kill('SIGTERM');
  });
});
