// Tests the cluster-wide /proc, which krgps, krgtop and krgpstree present to the distribution's own ps, top
// and pstree. The cluster has three nodes with different uptimes, and the output is compared with what each
// node's kernel reports.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo } from '../../helpers/migration';
import { NodeShell } from '../../helpers/node-shell';
import type { CommandResult } from '../../helpers/running';

const NODES = ['n1', 'n2', 'n3'] as const;
const MIGRATED_PER_NODE = 10;
const OFFSET_S = 5000;
const USER = 1234;

/**
 * A Python script that lists one node's test processes from the node's own /proc, as lines of cluster PID and
 * user ID. The script omits krg's own programs, and lists a process that migrated to the node under its PID
 * in the guest PID namespace.
 */
const LIST_LOCAL_PROCESSES_SCRIPT = `import os
for pid in filter(str.isdigit, os.listdir('/proc')):
    try:
        exe = os.readlink('/proc/%s/exe' % pid)
        fields = dict(line.split(':', 1) for line in open('/proc/%s/status' % pid) if ':' in line)
    except OSError:
        continue
    if fields['Name'].strip() in ('sleep', 'awk', 'mawk') and '/krg-' not in exe:
        print(fields['NSpid'].split()[-1], fields['Uid'].split()[0])`;

interface Row {
  readonly pid: number;
  readonly ppid: number;
  readonly user: string;
  readonly state: string;
  readonly times: number;
  readonly ageS: number;
  readonly args: string;
}

const numbers = (texts: Iterable<string>): number[] =>
  [...texts].map(Number).sort((left, right) => left - right);

let lab: Lab;
const shells = new Map<string, NodeShell>();
/** For each node, the PID of the shell that started the node's test processes. */
const parents = new Map<string, number>();
const migratedPids: number[] = [];
let all: number[] = [];

const shellOf = (node: string): NodeShell => shells.get(node) ?? new NodeShell(lab, node);

/**
 * Repeats a command until all nodes have replied to it, and returns the output. A node that is busy for a
 * second would otherwise be shown with stale data.
 */
async function runUntilAllReply(node: string, command: string): Promise<string> {
  return eventually(
    () => shellOf(node).run(`${command} 2>&1`),
    (text) => !/did not (answer|respond)/.test(text),
  );
}

async function listProcesses(node: string): Promise<Row[]> {
  const text = await runUntilAllReply(
    node,
    'krgps -ww -C sleep,awk,mawk -o pid=,ppid=,user=,stat=,times=,etimes=,args=',
  );
  return text
    .split('\n')
    .map((line) => /^\s*(\d+)\s+(\d+)\s+(\S+)\s+(\S+)\s+(\d+)\s+(\d+)\s+(.*)$/.exec(line) ?? [])
    .map((part) => ({
      pid: Number(part[1]),
      ppid: Number(part[2]),
      user: part[3] ?? '',
      state: part[4] ?? '',
      times: Number(part[5]),
      ageS: Number(part[6]),
      args: part[7] ?? '',
    }));
}

beforeAll(async () => {
  lab = await startLab({ nodes: 3, balance: false, clockOffset: OFFSET_S });
  for (const node of NODES) shells.set(node, new NodeShell(lab, node));
  for (const [index, node] of NODES.entries()) {
    const count = 32 + (index === 0 ? 2 : 0);
    const started = await shellOf(node).run(
      `echo $$; for i in $(seq ${count}); do sleep 98765 & echo $!; done; nice -n 19 awk 'BEGIN{for(;;);}' & echo $!; python3 -c 'import os; os.setgid(${USER}); os.setuid(${USER}); os.execvp("sleep", ["sleep", "98766"])' & echo $!; while pgrep -P $$ -x 'bash|nice|python3' >/dev/null; do sleep 0.1; done`,
    );
    const [shell = 0, ...children] = started.split('\n').map(Number);
    parents.set(node, shell);
    const target = NODES[(index + 1) % NODES.length] ?? 'n1';
    const toMigrate = [...children.slice(0, MIGRATED_PER_NODE - 1), children.at(-2) ?? 0];
    for (const pid of toMigrate) await migrateTo(lab, pid, target, node);
    migratedPids.push(...toMigrate);
  }
}, 300_000);

afterAll(async () => {
  for (const shell of shells.values()) await shell.close();
  await lab.stop();
});

test("lists the same processes on every node, each once, matching the nodes' kernels", async () => {
  const union = await Promise.all(
    NODES.map(async (node) =>
      (await shellOf(node).run(`python3 -c "${LIST_LOCAL_PROCESSES_SCRIPT.replaceAll('"', '\\"')}"`)).split(
        '\n',
      ),
    ),
  );
  const users = new Map(union.flat().map((line) => line.split(' ').map(Number) as [number, number]));
  all = [...users.keys()].sort((left, right) => left - right);
  expect(all.length).toBe(104);
  const own = await runUntilAllReply('n1', 'krgps --no-headers -o pid,nmigs');
  expect(
    numbers(
      own
        .split('\n')
        .map((line) => line.trim().split(/\s+/))
        .filter(([, nmigs]) => nmigs === '1')
        .map(([pid = '']) => pid),
    ),
  ).toEqual(numbers(migratedPids.map(String)));
  for (const node of NODES) {
    const rows = await listProcesses(node);
    expect(rows.map(({ pid }) => pid).sort((left, right) => left - right)).toEqual(all);
    for (const row of rows) {
      const home = `n${row.pid >> 16}`;
      expect(row).toMatchObject({
        ppid: parents.get(home),
        user: users.get(row.pid) === USER ? String(USER) : 'root',
      });
      expect(row.state).toMatch(row.args.startsWith('sleep') ? /^S/ : /^R/);
      // The nodes' uptimes differ by multiples of OFFSET_S, and that difference must not appear in the age.
      expect(row.ageS).toBeLessThan(OFFSET_S / 2);
    }
    expect(rows.filter(({ user }) => user === String(USER)).length).toBe(3);
  }
}, 120_000);

test('shows all processes in ps -ef, top and pstree, in the format of a single machine', async () => {
  for (const node of NODES) {
    const top = await runUntilAllReply(node, 'krgtop -b -n1 -w 200');
    expect(numbers([...top.matchAll(/^ *(\d+) .* (?:sleep|m?awk) *$/gm)].map(([, pid = '']) => pid))).toEqual(
      all,
    );
    const tree = await runUntilAllReply(node, 'krgpstree -p');
    expect(numbers([...tree.matchAll(/(?:sleep|awk)\((\d+)\)/g)].map(([, pid = '']) => pid))).toEqual(all);
    const full = await runUntilAllReply(node, 'krgps -ef');
    expect(full).toMatch(/^UID +PID +PPID +C STIME TTY +TIME CMD\n/);
    expect(
      numbers(
        [...full.matchAll(/^\S+ +(\d+) .* (?:sleep 9876[56]|awk BEGIN\{for\(;;\);\})$/gm)].map(
          ([, pid = '']) => pid,
        ),
      ),
    ).toEqual(all);
    expect(numbers((await runUntilAllReply(node, "krgpgrep -f '^sleep 98766'")).split('\n')).length).toBe(3);
  }
}, 120_000);

test('keeps CPU times growing, and sums the CPUs and memory of all three nodes', async () => {
  const pids = (await listProcesses('n1')).filter(({ args }) => args.startsWith('awk')).map(({ pid }) => pid);
  // Reads clock ticks, because on a busy machine a niced process can need minutes for one CPU second.
  const statFiles = pids.map((pid) => `/run/krg/proc/${pid}/stat`).join(' ');
  const times = async (): Promise<number[]> =>
    (await shellOf('n1').run(`cut -d' ' -f14 ${statFiles}`)).split('\n').map(Number);
  const before = await times();
  expect(before).toHaveLength(3);
  await eventually(
    times,
    (now) => now.length === 3 && now.every((ticks, index) => ticks > (before[index] ?? 0)),
    60_000,
  );
  const count = async (file: string): Promise<number> =>
    Number(await shellOf('n1').run(`grep -c '^cpu[0-9]' ${file}`));
  expect(await count('/run/krg/proc/stat')).toBe(3 * (await count('/proc/stat')));
  const total = async (file: string): Promise<number> =>
    Number(await shellOf('n1').run(`awk '/^MemTotal/ {print $2}' ${file}`));
  expect(await total('/run/krg/proc/meminfo')).toBe(3 * (await total('/proc/meminfo')));
  expect(await shellOf('n1').run('cat /run/krg/proc/nodes/n2/meminfo | head -1')).toBe(
    await shellOf('n2').run('head -1 /proc/meminfo'),
  );
}, 120_000);

test("mixes krg's columns with those of ps, and shows only local totals with SEE_LOCAL_PROC_STAT", async () => {
  const [pid = 0] = migratedPids;
  expect(
    (await runUntilAllReply('n3', `krgps --no-headers -o pid,node,home,ni,wchan -p ${pid}`))
      .trim()
      .split(/\s+/),
  ).toEqual([String(pid), 'n2', 'n1', '0', 'hrtimer_nanosleep']);
  expect((await runUntilAllReply('n3', 'krgps --no-headers -u 1234 -o home,user,args')).trim()).toMatch(
    /^(n\d +\d+ +sleep 98766\n?){3}$/,
  );
  const memory = "krgtop -b -n1 | awk '/^MiB Mem/ {print int($4)}'";
  const [cluster = 0, local = 0] = (
    await shellOf('n2').run(`(${memory}); (krgcapset -d +SEE_LOCAL_PROC_STAT; ${memory})`)
  )
    .split('\n')
    .map(Number);
  expect(cluster / local).toBeCloseTo(3, 1);
}, 120_000);

test("applies the same read permissions as the /proc of the process's own node", async () => {
  const [root = 0] = migratedPids;
  const read = (pid: number, file: string): Promise<string> =>
    shellOf('n1').run(
      `python3 -c 'import os; os.setgid(${USER}); os.setuid(${USER}); print(len(open("/run/krg/proc/${pid}/${file}").read()) > 0)' || echo refused`,
    );
  expect(await read(root, 'cmdline')).toBe('True');
  expect(await read(root, 'environ')).toBe('refused');
  expect(await read(root, 'wchan')).toBe('refused');
  const own =
    (await listProcesses('n1')).find(({ user, pid }) => user === String(USER) && pid >> 16 === 3)?.pid ?? 0;
  expect(await read(own, 'status')).toBe('True');
  expect(await shellOf('n1').run(`stat -c '%a %u' /run/krg/proc/${own} /run/krg/proc/${root}/environ`)).toBe(
    `555 ${USER}\n400 0`,
  );
  expect(
    await shellOf('n1').run(
      'ls /run/krg/proc | grep -x -e kmsg -e kcore -e sysrq-trigger -e kpagecount; echo > /run/krg/proc/x || echo no',
    ),
  ).toBe('no');
});

test('fails the listing of descriptors that it cannot get, instead of showing none', async () => {
  const program = `import os, tempfile
with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    for _ in range(14): os.mkdir('d' * 255); os.chdir('d' * 255)
    kept = [os.open('.', os.O_RDONLY) for _ in range(900)]
    os.system('until [ -d /run/krg/proc/$PPID ]; do sleep 0.1; done; ls /run/krg/proc/$PPID/fd 2>&1')`;
  expect(await lab.output('n1', ['python3', '-c', program])).toContain('Input/output error');
});

test('names an unresponsive node and marks its stale data instead of hanging', async () => {
  const runUntilN2Replies = (command: readonly string[]): Promise<CommandResult> =>
    eventually(
      () => lab.exec('n1', command),
      ({ stderr }) => !stderr.includes('node n2'),
    );
  await runUntilAllReply('n1', 'krgps -ef');
  await lab.partition('n1', 'n3');
  const output = await runUntilN2Replies(['krgps', '-ef']);
  expect(output.stderr).toBe(
    'krgps: node n3 did not respond; its last known processes are marked as stale\n',
  );
  const marked = numbers(
    [...output.stdout.matchAll(/^\S+ +(\d+) .*\[n3\?\] (?:sleep|awk)/gm)].map(([, pid = '']) => pid),
  );
  expect(marked.length).toBeGreaterThan(30);
  expect(
    numbers(
      [...output.stdout.matchAll(/^\S+ +(\d+) .*(?:sleep 9876|awk BEGIN)/gm)].map(([, pid = '']) => pid),
    ),
  ).toEqual(all);
  const states = await runUntilN2Replies([
    'bash',
    '-c',
    `krgps --no-headers -o state -p ${marked[0]}; krgtop -b -n1 | head -3`,
  ]);
  expect(states.stdout).toMatch(/^\?\ntop - /);
  expect(states.stderr).toMatch(/^krgps: node n3 did not .*\nkrgtop: node n3 did not .*\n$/);
  await lab.heal();
  await eventually(
    async () => (await lab.exec('n1', ['krgps', '-ef'])).stderr,
    (text) => text === '',
  );
}, 120_000);
