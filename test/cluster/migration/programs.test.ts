// Migrates several kinds of ordinary program (Python, Node.js, shell scripts and C) while they run, and
// checks each program's result.
import { readFileSync, writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  migrateTo,
  pidOf,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function migrateBackAndForth(pid: number): Promise<void> {
  for (const node of ['n2', 'n1', 'n2']) {
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
  }
}

test('migrates Python with eight threads', async () => {
  const stopFile = `${scratch.path}/threads`;
  const program = `
import os, threading, time
sums = [0] * 8
def work(k):
    for i in range(400):
        sums[k] += i
        time.sleep(0.01)
    while not os.path.exists("${stopFile}"):
        time.sleep(0.01)
threads = [threading.Thread(target=work, args=(k,)) for k in range(8)]
[t.start() for t in threads]
[t.join() for t in threads]
print(sums)
raise SystemExit(3)`;
  const running = lab.spawn('n1', ['/usr/bin/python3', '-c', program], { stdin: '' });
  await migrateBackAndForth(await pidOf(lab, 'python3'));
  writeFileSync(stopFile, '');
  expect(await running.result()).toMatchObject({ code: 3, stdout: `[${Array(8).fill(79800).join(', ')}]\n` });
});

test('migrates Node.js with a timer loop', async () => {
  const stopFile = `${scratch.path}/timers`;
  const program = `let i = 0; const t = setInterval(() => { if (i < 60) console.log(++i); else if (fs.existsSync("${stopFile}")) { clearInterval(t); process.exitCode = 4; } }, 50)`;
  // Node.js always creates an io_uring if it can, and a process with an io_uring cannot migrate.
  const script = `krgrun --home --no-io-uring node -e '${program}' & wait $!; echo status $?`;
  const running = lab.spawn('n1', ['bash', '-c', script], { stdin: '' });
  await running.waitForOutput(/^1\n/);
  const pids = await lab.exec('n1', ['krgps', '--no-headers', '-o', 'pid,args']);
  const pid = Number(
    pids.stdout
      .split('\n')
      .find((line) => /^\s*\d+ node -e let i/.test(line))
      ?.trim()
      .split(' ')[0],
  );
  expect(pid).toBeGreaterThan(0);
  await migrateBackAndForth(pid);
  writeFileSync(stopFile, '');
  expect((await running.result()).stdout).toBe(
    `${Array.from({ length: 60 }, (_unused, index) => `${index + 1}\n`).join('')}status 4\n`,
  );
});

test('migrates a shell script together with its children', async () => {
  const go = `${scratch.path}/migrated`;
  const script = `echo $$ > ${scratch.path}/pid; for i in 1 2 3; do sh -c "until [ -e ${go} ]; do sleep 0.1; done; echo $i"; done; (sleep 0.5; echo child) & wait; echo end`;
  const running = lab.spawn('n1', ['bash', '-c', `bash -c '${script}' | cat; echo \${PIPESTATUS[@]}`], {
    stdin: '',
  });
  const pid = Number(
    await eventually(
      () => Promise.resolve(readFileOrEmpty(`${scratch.path}/pid`)),
      (text) => text.endsWith('\n'),
    ),
  );
  await migrateTo(lab, pid, 'n2');
  expect(await locateProcess(lab, pid)).toBe('n2');
  writeFileSync(go, '');
  expect((await running.result()).stdout).toBe('1\n2\n3\nchild\nend\n0 0\n');
});

test("gives a child forked on a remote node a PID from that node's range", async () => {
  const go = `${scratch.path}/go`;
  const running = lab.spawn(
    'n1',
    [
      'bash',
      '-c',
      `bash -c 'echo $$ > ${scratch.path}/parent; while [ ! -e ${go} ]; do :; done; sh -c "echo \\$\\$"; true' | cat`,
    ],
    { stdin: '' },
  );
  const pid = Number(
    await eventually(
      () => Promise.resolve(readFileOrEmpty(`${scratch.path}/parent`)),
      (text) => text.endsWith('\n'),
    ),
  );
  await migrateTo(lab, pid, 'n2');
  await lab.exec('n1', ['touch', go]);
  const child = Number((await running.result()).stdout);
  expect(child >> 16).toBe(2);
  expect(child & 0xffff).toBeGreaterThanOrEqual(0x8000);
});

test('migrates a script with short-lived children at any moment', async () => {
  const script = `for n in $(seq 3 3 27); do
    rm -f ${scratch.path}/go2 ${scratch.path}/pid2
    bash -c "bash -c 'echo \\$\\$ > ${scratch.path}/pid2; while [ ! -e ${scratch.path}/go2 ]; do sleep 0.03; done; exit 3'; echo -n \\$?" &
    while [ ! -s ${scratch.path}/pid2 ]; do :; done
    sleep 0.0$((n % 10)); migrate $(cat ${scratch.path}/pid2) n2; touch ${scratch.path}/go2; wait $!
  done`;
  const done = await lab.exec('n1', ['bash', '-c', script], { timeoutMs: 90_000 });
  expect(done).toMatchObject({ stdout: '3'.repeat(9), stderr: '' });
});

test('neither repeats nor skips a count across migrations, and forwards SIGTERM from the home node', async () => {
  const fixture = compileFixture('counter', scratch.path);
  const file = `${scratch.path}/count`;
  const running = lab.spawn(
    'n1',
    ['bash', '-c', `${fixture} ${file} & echo $! > ${scratch.path}/fixture-pid; wait $!; echo status $?`],
    { stdin: '' },
  );
  const pid = Number(
    await eventually(
      () => Promise.resolve(readFileOrEmpty(`${scratch.path}/fixture-pid`)),
      (text) => text.endsWith('\n'),
    ),
  );
  for (const node of ['n2', 'n1', 'n2', 'n1', 'n2']) {
    await migrateTo(lab, pid, node);
    await eventually(
      () => Promise.resolve(readFileOrEmpty(file).slice(-20)),
      (end) => end.endsWith(` ${node}\n`),
    );
  }
  await lab.exec('n1', ['kill', String(pid)]);
  const { stdout } = await running.result();
  const lines = readFileSync(file, 'utf8').trim().split('\n');
  expect(lines.map((line) => Number(line.split(' ')[0]))).toEqual(lines.map((_line, index) => index + 1));
  expect(new Set(lines.map((line) => line.split(' ')[1]))).toEqual(new Set(['n1', 'n2']));
  expect(stdout).toBe(`${lines.length}\nstatus 5\n`);
});

test('migrates a program that spends most of its time between vfork and exec', async () => {
  const stop = `${scratch.path}/vforked`;
  const running = lab.spawn('n1', [compileFixture('vforks', scratch.path), stop], { stdin: '' });
  await migrateBackAndForth(await pidOf(lab, 'vforks'));
  writeFileSync(stop, '');
  expect(await running.result()).toMatchObject({ code: 0, stdout: 'every child ran\n' });
});

test('migrates a program that continuously writes to a shared file mapping', async () => {
  const [file, stop] = [`${scratch.path}/mapped`, `${scratch.path}/unmapped`];
  const program = `
import mmap, os, struct, time
with open("${file}", "w+b") as opened:
    opened.write(bytes(65536))
    opened.flush()
    memory = mmap.mmap(opened.fileno(), 65536)
count = 0
while not os.path.exists("${stop}"):
    count += 1
    memory[0:8] = struct.pack("q", count)
    time.sleep(0.0005)
print(count == struct.unpack("q", open("${file}", "rb").read(8))[0])`;
  const running = lab.spawn('n1', ['/usr/bin/python3', '-c', program], { stdin: '' });
  await migrateBackAndForth(await pidOf(lab, 'python3'));
  writeFileSync(stop, '');
  expect(await running.result()).toMatchObject({ code: 0, stdout: 'True\n' });
});

test('refuses to migrate a program that stays in vfork, and leaves the program running', async () => {
  const stop = `${scratch.path}/stuck`;
  const running = lab.exec('n1', [compileFixture('vforks', scratch.path), stop, '15000'], {
    timeoutMs: 60_000,
  });
  // Prints the fixture's PID once the fixture has a child.
  const parent = 'pid=$(pgrep -o -x vforks) && pgrep -P $pid >/dev/null && echo $pid';
  const pid = await eventually(
    async () => Number((await lab.exec('n1', ['bash', '-c', parent])).stdout),
    (found) => found > 0,
  );
  const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(refused.code).toBe(1);
  expect(refused.stderr).toMatch(
    /\d+ \(vforks\) was in vfork\(\) at every attempt to freeze it\. .*\[in-vfork\]\n$/,
  );
  writeFileSync(stop, '');
  expect(await running).toMatchObject({ code: 0, stdout: 'every child ran\n' });
});
