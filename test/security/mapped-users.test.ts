// Security tests for mapped users. UID 52110 is alice on n1 and bob on n2. If n2 allows it, alice's programs run
// there with IDs that have no rights on n2, and still see their own IDs. See docs/design/mapped-users.md.
import { eventually } from '../helpers/eventually';
import { locateProcess } from '../helpers/migration';
import { TIMEOUT_MS, WorkstationLab, type Program } from '../helpers/workstation';

const ID = 52_110;
const SHARED_GID = 52_109; // lab on n1, docker on n2; below the primary group, as sudo usually is
const MAPPED_ID = 0x7800_0000;
const PRINT_IDS = 'echo $(id) $(stat -c %U:%G /home/alice/file /home/bert /etc/passwd)';
const HOME_IDS = `uid=${ID}(alice) gid=${ID}(alice) groups=${ID}(alice),${SHARED_GID}(lab) alice:lab bert:bert root:root`;

let ws: WorkstationLab;
const startGuest = (options = ''): Promise<Program> =>
  ws.startProgram('n1', 'alice', `SECRET=alices krgrun --node n2 ${options}`);
const outerPidOf = async (pid: number): Promise<string> =>
  (await ws.output('n2', 'root', `grep -lP '^NSpid:\\t\\d+\\t${pid}$' /proc/*/status | cut -d/ -f3`)).trim();
const refusedWith = (text: string): object => ({ code: 1, stderr: expect.stringContaining(text) as string });

jest.setTimeout(240_000);

beforeAll(async () => {
  ws = await WorkstationLab.start();
  const createUser = (name: string, group: string): string =>
    `set -e; groupadd -g ${ID} ${name}; groupadd -g ${SHARED_GID} ${group}
    useradd -lm -u ${ID} -g ${ID} -G ${group} ${name}; install -o ${name} -g ${group} /dev/null /home/${name}/file`;
  await ws.output('n1', 'root', `${createUser('alice', 'lab')}; install -d -o bert -g bert /home/bert`);
  await ws.output('n2', 'root', createUser('bob', 'docker'));
  await ws.configure({ mapped_users: ['bob'] }, 'n1');
});
afterAll(() => ws.stop());

test('refuses the user until the administrator lists the user', async () => {
  const run = (): Promise<object> => ws.exec('n1', 'alice', 'krgrun --node n2 true');
  expect(await run()).toMatchObject(refusedWith('[uid-mismatch]'));
  await ws.configure({ mapped_users: ['bob'] });
  expect(await run()).toMatchObject(refusedWith('[uid-mismatch]'));
  await ws.configure({ mapped_users: ['alice'] });
  expect(await run()).toMatchObject({ code: 0, stderr: '' });
});

test('a guest has its own IDs and files, and keeps them when the owner reclaims the node', async () => {
  const guest = await startGuest();
  await guest.waitForNode('n2');
  expect(await guest.ask(PRINT_IDS)).toBe(HOME_IDS);
  const created = 'cd /home/alice; umask 77; echo one >new; chgrp lab new; stat -c %U:%G new';
  expect(await guest.ask(`${created}; exec 3<>deleted; rm deleted; echo two >&3`)).toBe('alice:lab');
  expect(await ws.output('n1', 'root', 'stat -c %U:%G /home/alice/new')).toBe('alice:lab');
  expect(await guest.ask('sleep 600 & child=$!; krgrun --queue krgrun id -un')).toBe('alice');
  await ws.restartAgent();
  await ws.output('n2', 'root', 'krgadm reclaim');
  await guest.waitForNode('n1');
  await ws.output('n2', 'root', 'krgadm reclaim --cancel');
  expect(await guest.ask(PRINT_IDS)).toBe(HOME_IDS);
  expect(await guest.ask('kill $child; wait $child; echo $? $(cat new /dev/fd/3)')).toBe('143 one two');
  await ws.waitForState('online');
  expect(await ws.exec('n1', 'alice', `migrate ${guest.pid} n2`)).toMatchObject(
    refusedWith('[cannot-map-user]'),
  );
  await guest.finish();
});

test('a guest that locks a directory returns home', async () => {
  const guest = await startGuest();
  await guest.waitForNode('n2');
  expect(await guest.ask('flock /home/alice readlink /run/krg/node')).toBe('n1');
  await guest.finish();
});

test("the guest and krg's helpers have none of the owner's IDs", async () => {
  const guest = await startGuest();
  const status = await ws.output('n2', 'root', `cat /proc/${await outerPidOf(guest.pid)}/status`);
  expect(status).toContain(`Uid:${`\t${MAPPED_ID}`.repeat(4)}\nGid:${`\t${MAPPED_ID + 1}`.repeat(4)}\n`);
  expect(status).toContain(`Groups:\t${MAPPED_ID} ${MAPPED_ID + 1} \n`);
  expect(status).toMatch(/^CapPrm:\t0+$/m);
  const listener = `import socket; s = socket.create_server(("127.0.0.1", 0)); print(s.getsockname()[1] > 0)`;
  expect(await guest.ask(`python3 -c '${listener}'`)).toBe('True');
  const holders = `grep -lP '^(Uid|Gid|Groups):.*\\b(${ID}|${SHARED_GID})\\b' /proc/*/status; true`;
  expect(await ws.output('n2', 'root', holders)).toBe('');
  await guest.finish();
});

test("the guest receives its user's changes of the deputy", async () => {
  const guest = await startGuest();
  await ws.output('n1', 'alice', `renice 19 ${guest.pid}; prlimit --pid ${guest.pid} --nofile=600:600`);
  await eventually(
    () => guest.ask('echo $(nice) $(ulimit -n)'),
    (values) => values === '19 600',
  );
  await guest.finish();
});

test("the guest can reach neither the owner's resources nor the agent's controls", async () => {
  const guest = await startGuest();
  // A process that has returned home shares the PID namespace with the guests.
  const owner = await ws.startProgram('n2', 'bob', 'SECRET=bobs krgrun --node n1');
  await ws.output('n2', 'bob', `migrate ${owner.pid} n2`);
  expect(await guest.ask(`cat /proc/${owner.pid}/comm`)).toBe('bash');
  const segment = (await owner.ask('ipcmk -M 4096 -p 600')).replace(/\D/g, '');
  const terminal = ws.spawn(
    'n2',
    'bob',
    `python3 -c 'import os; print(os.ttyname(os.openpty()[1])); input()'`,
  );
  const [, device] = await terminal.waitForOutput(/^(\/dev\S+)\n/);
  for (const attack of [
    `kill -0 ${owner.pid}`,
    `krgkill -CONT ${owner.pid}`,
    `krgkill -CONT $PPID`,
    `grep -a bobs /proc/${owner.pid}/environ`,
    `grep -a bobs /run/krg/proc/${owner.pid}/environ`,
    `krgps -p ${owner.pid} eww | grep bobs`,
    `ipcrm -m ${segment}`,
    `: >${device}`,
    'ls /home/bob',
    'krgadm reclaim',
    'krgrun --node n1 true',
    `python3 -c 'import os; os.setuid(0)'`,
    `python3 -c 'import os; os.setgroups([0])'`,
  ])
    expect([attack, await guest.ask(`(${attack}) &>/dev/null && echo allowed || echo denied`)]).toEqual([
      attack,
      'denied',
    ]);
  terminal.stdin.end('\n');
  await Promise.all([guest.finish(), owner.finish(), terminal.result()]);
});

test('the owner can neither control the guest nor read its data', async () => {
  const guest = await startGuest();
  const outerPid = await outerPidOf(guest.pid);
  for (const attack of [
    `kill -0 ${outerPid}`,
    `krgkill -CONT ${guest.pid}`,
    `migrate ${guest.pid} n1`,
    `checkpoint ${guest.pid}`,
    `cat /proc/${outerPid}/environ`,
    `ls /proc/${outerPid}/root/home/alice`,
    `grep -a alices /run/krg/proc/${guest.pid}/environ`,
    `krgps -p ${guest.pid} eww | grep alices`,
  ])
    expect([attack, (await ws.exec('n2', 'bob', attack)).code]).not.toEqual([attack, 0]);
  await guest.finish();
});

test.each([
  ['UID 0 without capabilities', '--bounding-set=-all'],
  ['an account with UID 65526', '--reuid=65526'],
])("%s gains no capabilities through the guest's user namespace", async (_title, option) => {
  const guest = await startGuest();
  const namespace = `/proc/${await outerPidOf(guest.pid)}/ns/user`;
  const service = `setpriv ${option} nsenter --user=/dev/stdin true <${namespace}`;
  expect(await ws.exec('n2', 'root', service)).toMatchObject(refusedWith('Operation not permitted'));
  await guest.finish();
});

test("the user sees and controls the job from home, but not the owner's processes", async () => {
  const guest = await startGuest();
  const owner = await ws.startProgram('n2', 'bob', 'SECRET=bobs');
  const child = await guest.ask('trap "seen=yes" USR1; sleep 600 & echo $!');
  const asAlice = (script: string): Promise<string> => ws.output('n1', 'alice', script);
  await ws.waitFor('n1', `krgps -p ${child} -o comm=`, 'sleep');
  // krgps omits the processes of a node that replies late.
  await eventually(
    () => asAlice(`echo $(krgps -p ${guest.pid},${child} -o user=,node=)`),
    (rows) => rows === 'alice n2 alice n2',
  );
  expect(await ws.exec('n1', 'alice', `migrate ${child} n1`)).toMatchObject(refusedWith('[mapped-guest]'));
  await asAlice(`krgkill ${child}; kill -USR1 ${guest.pid}`);
  expect(await guest.ask('until [ "$seen" ]; do sleep 0.1; done; wait $!; echo $?')).toBe('143');
  for (const attack of [
    `krgkill -CONT ${owner.pid}`,
    `migrate ${owner.pid} n1`,
    `checkpoint ${owner.pid}`,
    `grep -a bobs /run/krg/proc/${owner.pid}/environ`,
    `krgps -p ${owner.pid} eww | grep bobs`,
  ])
    expect([attack, (await ws.exec('n1', 'alice', attack)).code]).not.toEqual([attack, 0]);
  await asAlice(`migrate ${guest.pid} n1`);
  await Promise.all([guest.finish(), owner.finish()]);
});

test.each([
  ['shared anonymous memory', 'kept = mmap.mmap(-1, 4096)', 'mapped-guest-memory'],
  [
    'a memfd',
    'fd = os.memfd_create("m"); os.write(fd, b"x"); kept = mmap.mmap(fd, 1)',
    'mapped-guest-memory',
  ],
  ['a message queue', 'c = ctypes.CDLL(None); c.msgsnd(c.msgget(0, 0o600), b"x" * 9, 1, 0)', 'uses-sysv-ipc'],
])('a guest with %s does not leave, because the state would change', async (_name, setup, code) => {
  const script = `import ctypes, mmap, os; ${setup}; print(os.getpid(), flush=True); input()`;
  const run = ws.spawn('n1', 'alice', `krgrun --node n2 python3 -c '${script}'`);
  const [, pid] = await run.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  for (const command of [`migrate ${pid} n1`, `checkpoint ${pid}`])
    expect(await ws.exec('n1', 'alice', command)).toMatchObject(refusedWith(`[${code}]`));
  run.stdin.end('\n');
  expect((await run.result()).code).toBe(0);
});

test('a large guest with threads leaves intact', async () => {
  const script = `import os, threading, time, zlib
data = os.urandom(64 << 20); before = zlib.crc32(data)
threading.Thread(target=time.sleep, args=(600,), daemon=True).start()
print(os.getpid(), flush=True); input(); print(zlib.crc32(data) == before, os.getgroups())`;
  const run = ws.spawn('n1', 'alice', `krgrun --node n2 python3 -c '${script}'`);
  const [, pid] = await run.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await ws.output('n1', 'alice', `migrate ${pid} n1`);
  run.stdin.end('\n');
  expect((await run.result()).stdout).toBe(`${pid}\nTrue [${SHARED_GID}, ${ID}]\n`);
});

test('a checkpoint restarts at home with the own IDs', async () => {
  const script = `echo $$; until [ -e /home/alice/go ]; do sleep 0.2; done; ${PRINT_IDS} >/home/alice/ids`;
  const run = ws.spawn('n1', 'alice', `krgrun --node n2 bash -c '${script}'`);
  const [, pid] = await run.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await ws.output('n1', 'alice', `checkpoint ${pid} && kill -KILL ${pid}`);
  await run.result();
  // The guest outlives its deputy for a moment, and the guest's child can outlive the guest.
  await eventually(
    () => locateProcess(ws.lab, Number(pid)),
    (node) => node === '',
  );
  const restarted = await eventually(
    () => ws.exec('n1', 'alice', `touch /home/alice/go; restart ${pid}`),
    ({ stderr }) => !stderr.includes('[restart-pid-in-use]'),
  );
  expect(restarted).toMatchObject({ code: 0 });
  expect(await ws.waitFor('n1', 'cat /home/alice/ids', 'uid')).toContain(HOME_IDS);
});
