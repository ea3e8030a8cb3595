// Tests krgkill, krgpkill, krgrenice and krgwait from every node, on processes that are local, have migrated,
// have returned to their home node, or were forked on a remote node.
import { mkdirSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import {
  waitForFileLine,
  eventually,
  migrateTo,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalStderr } from '../../helpers/refusal-matchers';

const NODES = ['n1', 'n2', 'n3'];
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await sharedLab();
  scratch = scratchDirectory();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// Repeats the script if krgps has omitted a node that was too slow to answer.
const shell = async (
  node: string,
  script: string,
): Promise<{ code: number | null; stdout: string; stderr: string }> =>
  eventually(
    () => lab.exec(node, ['bash', '-c', script]),
    ({ stderr }) => !stderr.includes('its processes are not listed'),
  );

// Prints the number, sender PID and sender UID of each signal that it receives.
const SIGNAL_REPORTER = `
import signal, sys, os
wanted = {signal.SIGUSR1, signal.SIGTERM, signal.SIGRTMIN + 1}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print(os.getpid(), flush=True)
while True:
    told = signal.sigwaitinfo(wanted)
    print(told.si_signo, told.si_pid, told.si_uid, flush=True)
    if told.si_signo == signal.SIGTERM: sys.exit(9)
`;

async function startSignalReporter(node: string): Promise<{ run: ReturnType<Lab['spawn']>; pid: number }> {
  const run = lab.spawn(node, ['python3', '-c', SIGNAL_REPORTER], { stdin: '' });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  return { run, pid };
}

test('krgkill accepts more PIDs than one request can hold, and reports the right one as missing', async () => {
  const { run, pid } = await startSignalReporter('n1');
  const script = `true & gone=$!; wait; echo $gone; krgkill -0 $(yes ${pid} | head -n 5000) $gone`;
  const { code, stdout, stderr } = await shell('n2', script);
  await shell('n1', `kill ${pid}`);
  await run.result();
  expect(code).toBe(1);
  expect(stderr.trim().split('\n')).toEqual([expect.stringContaining(stdout.trim())]);
});

test('krgkill signals a process from any node, wherever the process runs, and preserves the sender', async () => {
  const { run, pid } = await startSignalReporter('n1');
  let count = 0;
  for (const location of ['n1', 'n2', 'n3', 'home']) {
    if (location !== 'n1') await migrateTo(lab, pid, location);
    for (const node of NODES) {
      const sent = await shell(node, `sh -c 'echo $$; exec krgkill -s USR1 ${pid}'`);
      expect(sent).toMatchObject({ code: 0, stderr: '' });
      count += 1;
      const expected = new RegExp(`(?:^10 .*\\n[^]*){${count - 1}}^10 ${sent.stdout.trim()} 0$`, 'm');
      await run.waitForOutput(expected);
    }
  }
  expect((await shell('n3', `krgkill -RTMIN+1 ${pid}`)).code).toBe(0);
  await run.waitForOutput(/^35 /m); // if both were pending, SIGTERM would be delivered first
  expect((await shell('n3', `krgkill ${pid}`)).code).toBe(0);
  expect((await run.result()).stdout).toMatch(/^35 \d+ 0\n15 \d+ 0\n$/m);
});

test('krgkill stops, continues and kills a guest from a third node, and its shell sees the signal', async () => {
  const run = lab.spawn('n1', ['bash', '-c', 'sleep 1000 & echo $!; wait $!; echo "ended $?"'], {
    stdin: '',
  });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await migrateTo(lab, pid, 'n2');
  const state = async (): Promise<string> =>
    (await shell('n3', `krgps --no-headers -o stat -p ${pid}`)).stdout.trim();
  await shell('n3', `krgkill -STOP ${pid}`);
  await eventually(state, (letters) => letters.startsWith('T'));
  await shell('n2', `krgkill -CONT ${pid}`);
  await eventually(state, (letters) => letters.startsWith('S'));
  expect((await shell('n3', `krgkill -0 ${pid}; krgkill -9 ${pid}`)).code).toBe(0);
  expect((await run.result()).stdout).toContain('ended 137\n');
});

test('krgkill signals children forked on a remote node, process groups, and processes that predate krg', async () => {
  const run = lab.spawn(
    'n1',
    [
      'bash',
      '-c',
      'krgrun --node n2 bash -c "set -m; sleep 1000 & echo child \\$!; wait \\$!; echo ended \\$?"',
    ],
    { stdin: '' },
  );
  const child = Number((await run.waitForOutput(/^child (\d+)$/m))[1]);
  expect(child >> 16).toBe(2);
  expect((await shell('n3', `krgkill -HUP -- -${child}`)).code).toBe(0);
  expect((await run.result()).stdout).toContain('ended 129\n');
  const group = lab.spawn(
    'n2',
    ['bash', '-c', 'set -m; (sleep 999 & sleep 999) & echo $!; wait $!; echo "ended $?"'],
    { stdin: '' },
  );
  const leader = Number((await group.waitForOutput(/^(\d+)$/m))[1]);
  await shell('n1', `krgkill -KILL -- -${leader}`);
  // The result arrives only after every process of the group has exited and closed the output pipes.
  expect((await group.result()).stdout).toContain('ended 137\n');
  // Create a process with a PID below krg's ranges, like a daemon that started before krg. The script
  // retries, because the agent may reset ns_last_pid before the fork.
  const old = lab.spawn(
    'n2',
    [
      'bash',
      '-c',
      'until echo 2000 >/proc/sys/kernel/ns_last_pid; sleep 998 & [ $! = 2001 ]; do kill $!; wait $!; done; until grep -qx sleep /proc/$!/comm; do :; done; echo $!; wait $!; echo "ended $?"',
    ],
    { stdin: '' },
  );
  const older = Number((await old.waitForOutput(/^(\d+)$/m))[1]);
  expect(older).toBe(2001);
  const alias = 2 * 2 ** 22 + older;
  expect((await shell('n3', `krgps --no-headers -o pid,comm -p ${alias}`)).stdout.trim()).toMatch(
    new RegExp(`^${alias} +sleep$`),
  );
  expect(
    (await shell('n3', `krgkill -0 ${alias} && krgrenice 1 ${alias} && krgkill -KILL ${alias}`)).stderr,
  ).toBe('');
  expect((await old.result()).stdout).toContain('ended 137\n');
});

test.each([
  ['krgkill 130000', 1, 'krgkill: (130000): No such process\n'],
  ['krgkill -- -130000', 1, 'krgkill: (-130000): No such process\n'],
  ['krgkill 4000000', 1, 'krgkill: (4000000): No such process\n'],
  // 8388609 (2 * 2^22 + 1) is the cluster-wide alias of PID 1 on n2. The group must be refused, because n2
  // would call kill(2) with -1, which means all processes.
  ['krgkill -0 -- -8388609', 1, 'krgkill: (-8388609): Operation not permitted\n'],
  [
    'krgkill -s NOSUCH 130000',
    2,
    expect.stringMatching(refusalStderr('krgkill', 'invalid-signal', '"NOSUCH"')) as string,
  ],
  ['krgkill abc', 2, expect.stringMatching(refusalStderr('krgkill', 'invalid-pid', '"abc"')) as string],
  ['krgkill -- -1', 2, expect.stringMatching(refusalStderr('krgkill', 'signal-to-all-processes')) as string],
  ['krgpkill nosuchprogram', 1, ''],
  ['krgpkill', 2, expect.stringMatching(refusalStderr('krgpkill', 'missing-match-criteria')) as string],
  ['krgrenice 5 130000', 1, 'krgrenice: failed to set priority for 130000 (process ID): No such process\n'],
  ['krgwait 130000', 127, expect.stringMatching(refusalStderr('krgwait', 'pid-not-found', 130000)) as string],
])('%s exits with %d and reports the reason', async (command, code, stderr) => {
  expect(await shell('n1', command)).toMatchObject({ code, stdout: '', stderr });
});

test('finds no process for a signal whose target is a user, instead of treating the UID as a PID', async () => {
  const targets = [{ kind: 'user', id: 1 }];
  const reply = await callAgent(lab, 'n1', (agent) => agent.control({ action: 'kill', value: 0, targets }));
  expect(reply).toMatchObject({ ok: true, value: { results: [{ errno: constants.errno.ESRCH }] } });
});

test("applies the kernel's permission checks wherever the process runs", async () => {
  const { run, pid } = await startSignalReporter('n1');
  await migrateTo(lab, pid, 'n2');
  const asNobody = (command: string): string =>
    `setpriv --reuid 65534 --regid 65534 --clear-groups ${command}`;
  expect(await shell('n3', asNobody(`krgkill ${pid}`))).toMatchObject({
    code: 1,
    stderr: `krgkill: (${pid}): Operation not permitted\n`,
  });
  expect(await shell('n3', asNobody(`krgrenice 5 ${pid}`))).toMatchObject({
    code: 1,
    stderr: `krgrenice: failed to set priority for ${pid} (process ID): Operation not permitted\n`,
  });
  expect((await shell('n3', `krgkill ${pid}`)).code).toBe(0);
  expect((await run.result()).code).toBe(9);
});

test('krgpkill selects processes from another node by name, command line, user, newest and oldest', async () => {
  mkdirSync(join(scratch.path, 'bin'), { recursive: true });
  const program = join(scratch.path, 'bin', 'krg-picked');
  writeFileSync(
    program,
    '#!/usr/bin/python3\nimport os, signal, sys\nprint(os.getpid(), file=open(sys.argv[1], "w"), flush=True)\nsignal.pause()\n',
    { mode: 0o755 },
  );
  const run = lab.spawn(
    'n1',
    [
      'bash',
      '-c',
      `for i in a b c; do ${program} ${scratch.path}/$i & until [ -s ${scratch.path}/$i ]; do :; done; done; wait`,
    ],
    { stdin: '' },
  );
  const [a, b, c] = await Promise.all(
    ['a', 'b', 'c'].map(async (name) => Number(await waitForFileLine(join(scratch.path, name)))),
  );
  await migrateTo(lab, b ?? 0, 'n2');
  const listRemaining = async (): Promise<string> =>
    (await shell('n2', `krgps --no-headers -o pid,comm | awk '$2 == "krg-picked" { print $1 }'`)).stdout;
  expect(await shell('n3', 'krgpkill -c -0 -x krg-picked')).toMatchObject({ code: 0, stdout: '3\n' });
  expect(await shell('n3', 'krgpkill -c -0 krg-pick.d')).toMatchObject({ code: 0, stdout: '3\n' });
  expect(await shell('n3', 'krgpkill -c -0 -x krg-pick')).toMatchObject({ code: 1, stdout: '0\n' });
  expect(await shell('n3', 'krgpkill -c -0 -u nobody krg-picked')).toMatchObject({ code: 1, stdout: '0\n' });
  expect(await shell('n3', `krgpkill -KILL -e -f '${scratch.path}/b$'`)).toMatchObject({
    code: 0,
    stdout: `krg-picked killed (pid ${b})\n`,
  });
  await eventually(listRemaining, (pids) => pids === `${a}\n${c}\n`);
  expect((await shell('n3', 'krgpkill -9 -n krg-picked')).code).toBe(0);
  await eventually(listRemaining, (pids) => pids === `${a}\n`);
  expect((await shell('n3', 'krgpkill --signal KILL -o -u root krg-picked')).code).toBe(0);
  await run.result();
});

test.each([
  ['its first migration', 'home-dumped', 'eval "$0"', true],
  ['its launch', 'launch-paused', 'exec krgrun --node n2 sh -c "$0"', false],
])('a renice of a process during %s reaches the guest', async (_name, step, start, migrates) => {
  const failpoint = `/run/krg/failpoints/${step}`;
  const program = 'read -r line; until [ "$(nice)" = 6 ]; do sleep 0.05; done; readlink /run/krg/node';
  await lab.output('n1', ['sh', '-c', `echo pause > ${failpoint}`]);
  const run = lab.spawn('n1', ['nice', '-n', '3', 'sh', '-c', `echo $$; ${start}`, program]);
  await run.waitForOutput(/^\d+\n/);
  const pid = Number(run.stdout);
  const migration = migrates ? migrateTo(lab, pid, 'n2') : undefined;
  await shell(
    'n1',
    `until [ -e ${failpoint}.reached ]; do sleep 0.02; done; renice 6 ${pid}; rm -f ${failpoint}*`,
  );
  await migration;
  run.stdin.end();
  expect((await run.result()).stdout).toBe(`${pid}\nn2\n`);
});

test('krgrenice on a third node and renice at home change the nice value of a guest, which survives migration', async () => {
  const run = lab.spawn('n1', ['sleep', '1000'], { stdin: '' });
  const pid = Number(
    (
      await eventually(
        () => shell('n1', 'pgrep -n -x sleep'),
        ({ code }) => code === 0,
      )
    ).stdout,
  );
  const nice = async (node: string): Promise<string> =>
    (
      await shell(
        node,
        `for p in $(pgrep -x sleep); do [ "$(awk '/^NSpid/ { print $NF }' /proc/$p/status)" = ${pid} ] && ps -o ni= -p $p; done; true`,
      )
    ).stdout.trim();
  await migrateTo(lab, pid, 'n2');
  expect(await shell('n3', `krgrenice 7 ${pid}`)).toMatchObject({
    code: 0,
    stdout: `${pid} (process ID) old priority 0, new priority 7\n`,
  });
  expect(await nice('n2')).toBe('7');
  expect((await shell('n1', `renice -n 11 -p ${pid}`)).code).toBe(0);
  await eventually(
    () => nice('n2'),
    (value) => value === '11',
  );
  await migrateTo(lab, pid, 'n3');
  expect(await nice('n3')).toBe('11');
  expect((await shell('n2', `krgrenice -n 3 -g ${pid} || krgrenice -n 3 ${pid}`)).code).toBe(0);
  expect(await nice('n3')).toBe('3');
  expect(await locateProcess(lab, pid)).toBe('n3');
  await shell('n2', `krgkill -9 ${pid}`);
  await run.result();
});

test('krgwait waits from any node for local and migrating processes, and exits with their status', async () => {
  const run = lab.spawn(
    'n1',
    ['bash', '-c', '(read -r _; exit 5) & echo $!; wait; read -r _'].map((word) => word),
  );
  const program = lab.spawn('n1', ['bash', '-c', 'echo $$; read -r line; exit 5']);
  const pid = Number((await program.waitForOutput(/^(\d+)$/m))[1]);
  const waiting = NODES.map((node) =>
    lab.spawn(node, ['bash', '-c', `krgwait ${pid}; echo "waited $?"`], { stdin: '' }),
  );
  // A krg-procctl helper that is asleep has found the process and is waiting for it to exit.
  const countWaiters = async (): Promise<string> =>
    (await shell('n1', 'pgrep -c -r S -x krg-procctl')).stdout.trim();
  await eventually(countWaiters, (count) => count === '3');
  await migrateTo(lab, pid, 'n2');
  await migrateTo(lab, pid, 'n3');
  program.stdin.write('go\n');
  expect((await program.result()).code).toBe(5);
  for (const waiter of waiting) expect((await waiter.result()).stdout).toBe('waited 5\n');
  const killed = lab.spawn('n2', ['sleep', '1000'], { stdin: '' });
  const other = Number(
    (
      await eventually(
        () => shell('n2', 'pgrep -n -x sleep'),
        ({ code }) => code === 0,
      )
    ).stdout,
  );
  const waiter = lab.spawn('n1', ['krgwait', String(other)], { stdin: '' });
  await eventually(
    async () => (await shell('n2', 'pgrep -c -r S -x krg-procctl')).stdout.trim(),
    (count) => count === '1',
  );
  await shell('n3', `krgkill ${other}`);
  expect((await waiter.result()).code).toBe(143);
  await killed.result();
  run.stdin.end();
  await run.result();
});

const SETS = /^Permitted Capabilities: 011067\n/;
// krg gives each node its own range of PIDs, and 812,300 lies in the range of node 12. A machine that ran for
// months before krg was installed has such PIDs.
test.each([3000, 812_300])(
  'the tools accept and show the alias of PID %i, which predates krg and cannot migrate',
  async (before) => {
    const limit = (await shell('n2', 'cat /proc/sys/kernel/pid_max')).stdout.trim();
    const old = lab.spawn(
      'n2',
      [
        'bash',
        '-c',
        `cd /proc/sys/kernel; echo 4194304 >pid_max; until echo ${before} >ns_last_pid; setsid sleep 9973 & [ $(($! / 100)) = ${before / 100} ]; do kill $!; wait $!; done; echo ${limit} >pid_max; echo $$; wait`,
      ],
      { stdin: '' },
    );
    const parent = (await old.waitForOutput(/^(\d+)$/m))[1] ?? '';
    const pid = (
      await eventually(
        () => shell('n3', `krgpgrep -x sleep -P ${parent}`),
        ({ code }) => code === 0,
      )
    ).stdout.trim();
    expect(Number(pid)).toBeGreaterThan(2 * 2 ** 22);
    const explanationPattern = new RegExp(
      `^${pid} \\(sleep\\) is on n2, where its PID is ${before / 100}\\d\\d: it started before krg, so its PID is not unique in the cluster and it cannot migrate\\.\n$`,
    );
    const table: readonly (readonly [string, number, RegExp, RegExp?])[] = [
      [`krgps --no-headers -o pid,node,home,lock -p ${pid}`, 0, new RegExp(`^ *${pid} n2 +n2 +0 *\n$`)],
      [
        `krgps --no-headers -o pid,ppid,pgid,sid --ppid ${parent}`,
        0,
        new RegExp(`^ *${pid} +${parent} +${pid} +${pid}\n$`),
      ],
      ['krgps --no-headers -ef', 0, new RegExp(`^root +${pid} +${parent} .* sleep 9973$`, 'm')],
      [`krgtop -b -n1 -p ${pid}`, 0, new RegExp(`^ *${pid} root `, 'm')],
      [`krgpgrep -g ${pid} -s ${pid}`, 0, new RegExp(`^${pid}\n$`)],
      [`krgpstree -p ${pid}`, 0, new RegExp(`^sleep\\(${pid}\\)\n$`)],
      [`krgkill -0 ${pid}`, 0, /^$/],
      [`krgkill -0 -- -${pid}`, 0, /^$/],
      [`krgpkill -0 -e -P ${parent}`, 0, new RegExp(`^sleep killed \\(pid ${pid}\\)\n$`)],
      [`krgrenice 3 ${pid}`, 0, new RegExp(`^${pid} \\(process ID\\) old priority 0, new priority 3\n$`)],
      [
        `krgrenice 4 -g ${pid}`,
        0,
        new RegExp(`^${pid} \\(process group ID\\) old priority 3, new priority 4\n$`),
      ],
      [`krgcapset -k ${pid} -s`, 0, SETS],
      [
        `krgcapset -k ${pid} -l && krgps --no-headers -o pid,lock -p ${pid} && krgcapset -k ${pid} -u`,
        0,
        new RegExp(`^ *${pid} +1\n$`),
      ],
      [`krgadm why ${pid}`, 0, explanationPattern],
      [`migrate ${pid} n1`, 1, /^$/, refusalStderr('migrate', 'started-before-krg', pid)],
    ];
    for (const [command, code, stdout, stderr = /^$/] of table) {
      const done = await shell('n3', command);
      expect([command, done.code]).toEqual([command, code]);
      expect(`${command}: ${done.stdout}`.slice(command.length + 2)).toMatch(stdout);
      expect(done.stderr).toMatch(stderr);
    }
    const waiter = lab.spawn('n3', ['krgwait', pid], { stdin: '' });
    await eventually(
      () => shell('n2', 'pgrep -r S -x krg-procctl'),
      ({ code }) => code === 0,
    );
    await shell('n1', `krgkill -KILL ${pid}`);
    expect((await waiter.result()).code).toBe(137);
    await old.result();
  },
  120_000,
);

test('krgkill accepts a thread ID and signals its process on any node, but migrate rejects a thread ID', async () => {
  const run = lab.spawn(
    'n1',
    [
      'python3',
      '-c',
      'import os, threading, time; threading.Thread(target=time.sleep, args=(1000,), daemon=True).start(); print(os.getpid(), flush=True); time.sleep(1000)',
    ],
    { stdin: '' },
  );
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  const thread = async (): Promise<string> =>
    /^\S+ +\d+ +\d+ +(\d+) /m.exec(
      (await shell('n2', `krgps -eLf --no-headers | awk '$2 == ${pid} && $4 != ${pid}'`)).stdout,
    )?.[1] ?? '';
  const tid = await thread();
  expect((await shell('n3', `krgkill -0 ${tid}`)).stderr).toBe('');
  await migrateTo(lab, pid, 'n2');
  expect(await thread()).toBe(tid);
  for (const node of NODES)
    expect(await shell(node, `krgkill -0 ${tid}`)).toMatchObject({ code: 0, stderr: '' });
  expect(await shell('n1', `migrate ${tid} n1`)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('migrate', 'process-not-on-node', tid, 'n1')) as string,
  });
  expect(await shell('n3', `krgkill -0 ${pid} 130000 ${tid}`)).toMatchObject({
    code: 1,
    stderr: 'krgkill: (130000): No such process\n',
  });
  await shell('n3', `krgkill ${tid}`);
  expect((await run.result()).code).toBe(143);
});
