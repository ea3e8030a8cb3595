// Security tests for files. An unprivileged attacker redirects file names, opens thousands of descriptors, or
// uses a file on a hung file system. The attacker must neither reach other users' files on another node nor
// stall the agent.
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { ATTACKER, setprivFor, startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { compileFixture, eventually, scratchDirectory, tryMigrate } from '../helpers/migration';
import { callAgent, connectTo } from '../helpers/node-client';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';
import { refusalLike, refusalText } from '../helpers/refusal-matchers';
import { formatRefusal } from '../../proto/errors';

const scratch = scratchDirectory();
const MAX_RESPONSE_MS = 1000; // a node that stalls for a few seconds is declared dead
// For requests that wait for busy or hung helpers. slowestResponseMs checks that the agent stays responsive.
const PATIENT = { listMs: 60_000, migrateMs: 60_000, otherMs: 60_000 };
let lab: Lab;
let agentPath: string;

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  lab = await sharedLab();
  agentPath = `/proc/${lab.initPid('n1')}/root/proc/${await lab.output('n1', ['pgrep', '-ox', 'krgd'])}`;
});
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/**
 * Runs a Python script on n1 as the attacker. Resolves once the script has finished and printed its PID; the
 * process then sleeps.
 */
async function startPython(script: string): Promise<{ run: TestProcess; pid: number }> {
  const file = `${scratch.path}/${Math.random()}.py`;
  writeFileSync(file, `import os, time\n${script}\nprint(os.getpid(), flush=True)\ntime.sleep(600)\n`);
  const run = startAsUser(lab, 'n1', `exec python3 ${file}`);
  return { run, pid: Number((await run.waitForOutput(/^(\d+)$/m))[1]) };
}

const FILE_SYSTEM_TIMEOUT = /\[file-(system|query)-timeout\]$/;

async function migrationRefusal(pid: number): Promise<string> {
  const result = await tryMigrate(lab, pid, 'n2');
  return result.ok ? '' : formatRefusal(result.error);
}

async function checkpointRefusal(pid: number): Promise<string> {
  const result = await callAgent(lab, 'n1', (agent) => agent.checkpoint({ pid, directory: '', kill: false }));
  return result.ok ? '' : formatRefusal(result.error);
}

/** Returns how long the main thread of a process has run, and how long the thread has waited for a CPU. */
function schedulerTimesMs(procPath: string): { ran: number; waited: number } {
  const [ranNs = 0, waitedNs = 0] = readFileSync(`${procPath}/schedstat`, 'utf8').split(' ').map(Number);
  return { ran: ranNs / 1e6, waited: waitedNs / 1e6 };
}

/**
 * Queries the node list of n1 repeatedly until `work` finishes, and returns the highest latency. The latency
 * excludes the test's own work, and the time that the agent or the test waits for a CPU.
 */
async function slowestResponseMs(work: () => Promise<unknown>): Promise<number> {
  const nowMs = (): number => {
    const own = schedulerTimesMs('/proc/self');
    return performance.now() - own.ran - own.waited - schedulerTimesMs(agentPath).waited;
  };
  const agent = connectTo(lab, 'n1', PATIENT);
  try {
    await agent.nodes(); // connecting involves further processes
    let isDone = false;
    let slowestMs = 0;
    const measure = async (): Promise<void> => {
      while (!isDone) {
        const startMs = nowMs();
        expect((await agent.nodes()).ok).toBe(true);
        slowestMs = Math.max(slowestMs, nowMs() - startMs);
      }
    };
    await Promise.all([work().finally(() => (isDone = true)), measure()]);
    return slowestMs;
  } finally {
    agent.close();
  }
}

const blockedReasonOf = async (pid: number): Promise<string | undefined> => {
  const list = await callAgent(
    lab,
    'n1',
    (agent) => agent.listProcesses({ pids: [pid], withReasons: true, node: 1 }),
    PATIENT,
  );
  return list.ok ? list.value.processes[0]?.cantmove : list.error.message;
};

test("refuses to reopen root's file in place of the attacker's file with the same name, size, mode and inode", async () => {
  const rootFile = '/dev/shm/target';
  const inode = await lab.output('n1', [
    'bash',
    '-c',
    `for i in $(seq 300); do : > /dev/shm/next; rm /dev/shm/next; done; umask 077; echo secret > ${rootFile}; stat -c %i ${rootFile}`,
  ]);
  const script = `import os, time
while True:
  fd = os.open('${rootFile}.t', os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
  if os.fstat(fd).st_ino >= ${inode}: break
  os.close(fd); os.unlink('${rootFile}.t')
os.write(fd, b'mine..\\n')
os.rename('${rootFile}.t', '${rootFile}')
print(os.getpid(), flush=True)
time.sleep(60)`;
  // `--files node` makes the process use the files of n2. With the files of the home node, the path would
  // name the same file on both nodes.
  const run = startAsUser(lab, 'n1', `exec krgrun --node n2 --files node /usr/bin/python3 -c "${script}"`);
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  expect(await tryMigrate(lab, pid, 'n1')).toMatchObject({
    error: refusalLike('file-owner-differs', 'n1', pid, rootFile, '0:0', `${ATTACKER}:${ATTACKER}`),
  });
  run.kill('SIGKILL');
  expect(await lab.output('n1', ['cat', rootFile])).toBe('secret');
});

test("gives the attacker no additional access to root's open files after a migration", async () => {
  const [shared, attackerDir] = [`${scratch.path}/shared`, `${scratch.path}/own`];
  mkdirSync(shared);
  chmodSync(shared, 0o1777);
  mkdirSync(attackerDir);
  writeFileSync(`${attackerDir}/log`, 'secret', { mode: 0o600 });
  chownSync(attackerDir, ATTACKER, ATTACKER);
  // The attacker holds a deleted file whose former name now belongs to a file of root's.
  const script = `exec 5<>${shared}/x; rm ${shared}/x; echo gone; read; exec /usr/bin/python3 -c '
import os
known = os.open("${shared}/x", os.O_PATH)
print(os.getpid(), flush=True)
input()
os.close(known); print("closed", flush=True)
input()
print(os.pread(5, 9, 0))'`;
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  await run.waitForOutput(/gone/);
  writeFileSync(`${shared}/x`, 'secret', { mode: 0o600 });
  run.stdin.write('\n');
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  expect(await migrationRefusal(pid)).toMatch(refusalText('path-descriptor-relayed', `${shared}/x`));
  run.stdin.write('\n');
  await run.waitForOutput(/closed/);
  expect(await migrationRefusal(pid)).toBe('');
  run.stdin.end('\n');
  expect((await run.result()).stdout).toMatch(/closed\nb''\n$/);
  // Second case: root's file is in the attacker's directory, where the attacker could replace the file.
  const opened = [
    'bash',
    '-c',
    `exec ${setprivFor(ATTACKER).join(' ')} bash -c 'echo $$; read' 5<>${attackerDir}/log`,
  ];
  const other = lab.spawn('n1', opened, { cwd: '/' });
  const otherPid = Number((await other.waitForOutput(/^(\d+)$/m))[1]);
  expect(await migrationRefusal(otherPid)).toMatch(
    refusalText('restricted-read-write-file', `${attackerDir}/log`),
  );
  other.stdin.end('\n');
});

/** Creates root's file with the mode 0755, and an ACL that gives the attacker only the permissions `bits`. */
function createWithAcl(path: string, source: string, bits: number): Promise<string> {
  const script = `import os, shutil, struct
shutil.copy('${source}', '${path}')
entries = [(1, 7, 0), (2, ${bits}, ${ATTACKER}), (4, 5, 0), (16, 5, 0), (32, 5, 0)]
os.setxattr('${path}', 'system.posix_acl_access', struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *e) for e in entries))`;
  return lab.output('n1', ['python3', '-c', script]);
}

// The restore would make the attacker the owner of the copy. /dev/shm is a tmpfs, and /var/tmp an overlay.
test.each([
  ['/dev/shm', 0, /\[deleted-file-unreadable\]$/],
  ['/var/tmp', 0, /\[deleted-file-unreadable\]$/],
  ['/dev/shm', 4, /^$/],
  ['/var/tmp', 4, /^$/],
])(
  "migrates root's deleted file in %s only if its ACL permits reading: %i",
  async (directory, bits, outcome) => {
    const path = `${directory}/acl-${bits}`;
    await createWithAcl(path, '/etc/passwd', bits);
    const { run, pid } = await startPython(`os.open('${path}', ${bits === 0 ? 'os.O_PATH' : 'os.O_RDONLY'})`);
    await lab.output('n1', ['rm', path]);
    expect(await migrationRefusal(pid)).toMatch(outcome);
    await lab.output('n1', ['kill', String(pid)]);
    await run.result();
  },
);

test('refuses a process with an open file whose path the kernel cannot report', async () => {
  const { run, pid } = await startPython(`import tempfile
os.chdir(tempfile.mkdtemp(dir='/var/tmp'))
for _ in range(21): os.mkdir('d' * 200); os.chdir('d' * 200)
os.dup2(os.open('file', os.O_CREAT | os.O_RDWR), 9); os.closerange(3, 9); os.chdir('/')`);
  expect(await migrationRefusal(pid)).toMatch(
    refusalText('file-stat-failed', 'descriptor 9', 'ENAMETOOLONG'),
  );
  await lab.output('n1', ['kill', String(pid)]);
  await run.result();
});

test('does not dump a program whose ACL lets the attacker execute, but not read', async () => {
  await createWithAcl('/var/tmp/acl-shell', '/bin/dash', 1);
  const run = startAsUser(lab, 'n1', `exec /var/tmp/acl-shell -c 'sleep 600 & echo $$; wait'`);
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  expect(await checkpointRefusal(pid)).toMatch(refusalText('setuid-program'));
  await lab.output('n1', ['pkill', '-P', String(pid)]);
  await run.result();
});

test('refuses processes with a hung file system or thousands of descriptors, without stalling the agent', async () => {
  const fusePath = `${scratch.path}/far`;
  writeFileSync(fusePath, '');
  const server = lab.spawn('n1', [compileFixture('silent-fs', scratch.path), fusePath]);
  await server.waitForOutput(/^(ready)$/m);
  const hung = await startPython(`far = open('${fusePath}')`);
  const many = await startPython(`for _ in range(9000): os.dup(0)`);
  // A thread sleeps in nanosleep, and the hung file is then mapped over the page that holds the sleep
  // duration. Reading that duration therefore blocks.
  const asleep = await startPython(`
import ctypes, threading
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
page = ctypes.c_void_p(libc.mmap(None, 4096, 3, 0x22, -1, 0))
ctypes.c_int64.from_address(page.value).value = 600
thread = threading.Thread(target=lambda: libc.nanosleep(page, None), daemon=True); thread.start()
while hex(page.value) not in open(f'/proc/self/task/{thread.native_id}/syscall').read().split()[1:7]: time.sleep(0.01)
far = os.open('${fusePath}', os.O_RDONLY)
libc.mmap(page, 4096, 1, 0x12, far, 0)
os.close(far)`);
  expect(await blockedReasonOf(hung.pid)).toBe('');
  await lab.output('n1', ['pkill', '-STOP', '-x', 'silent-fs']);
  const slowestMs = await slowestResponseMs(() =>
    Promise.all([
      expect(blockedReasonOf(hung.pid)).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
      ...Array.from({ length: 20 }, () =>
        expect(blockedReasonOf(many.pid)).resolves.toMatch(refusalText('too-many-descriptors', 8192)),
      ),
      expect(migrationRefusal(hung.pid)).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
      expect(checkpointRefusal(asleep.pid)).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
    ]),
  );
  expect(slowestMs).toBeLessThan(MAX_RESPONSE_MS);
  await lab.output('n1', ['pkill', '-KILL', '-x', 'silent-fs']);
  for (const { run } of [hung, many, asleep]) run.kill('SIGKILL');
  await lab.output('n1', ['umount', '--lazy', fusePath]);
});

test("lets root's guest write through a mapping, although the attacker has mapped the file for reading", async () => {
  const file = `${scratch.path}/mapped`;
  writeFileSync(file, 'old', { mode: 0o644 });
  const { run } = await startPython(`import mmap
mappings = [mmap.mmap(os.open("${file}", os.O_RDONLY), 3, prot=prot) for prot in (0, mmap.PROT_READ)]`);
  const script = `import mmap, os; mmap.mmap(os.open("${file}", os.O_RDWR), 3)[:] = b"new"`;
  const result = await lab.exec('n1', ['krgrun', '--node', 'n2', 'python3', '-c', script], { cwd: '/' });
  run.kill('SIGKILL');
  expect(result).toMatchObject({ code: 0, stderr: '' });
  expect(readFileSync(file, 'utf8')).toBe('new');
});

// A Landlock domain would reject such a call only after the truncation.
test('truncates no file that a guest with no_new_privs opens without write access', async () => {
  const file = `${scratch.path}/thesis`;
  writeFileSync(file, 'text');
  const script = `import ctypes, os
print([ctypes.CDLL(None).open(b"${file}", mode | os.O_TRUNC) for mode in (os.O_RDONLY, os.O_ACCMODE)])`;
  const command = ['krgrun', '--node', 'n2', 'setpriv', '--no-new-privs', 'python3', '-c', script];
  const output = await lab.output('n1', command, { cwd: '/' });
  expect([output, readFileSync(file, 'utf8')]).toEqual(['[-1, -1]', 'text']);
});

// Stands for a service that maps a client's descriptor. The first files of two new tmpfs have one inode number.
test("does not replace a mapped file of another mount with root's look-alike", async () => {
  const script = `mkdir /mnt/alike; cd /mnt
create='mount -t tmpfs none alike; echo $0 >alike/file; touch -d @1 alike/file'
sh -c "$create" secret
coproc unshare --mount sh -c "$create; echo; read -r line" client
read -r line <&"\${COPROC[0]}"; cd /
exec 3< <(exec python3 -c 'import ctypes, os, sys, time
fd = os.open(sys.argv[1], os.O_RDWR); ctypes.CDLL(None).mmap(0, 7, 3, 1, fd, 0); os.close(fd)
print(flush=True); time.sleep(60)' /proc/$COPROC_PID/root/mnt/alike/file)
read -r line <&3; migrate $! n2 2>&1; kill $! $COPROC_PID; umount --lazy /mnt/alike`;
  expect(await lab.output('n1', ['bash', '-c', script])).toMatch(
    /mapping-from-other-mount-namespace|nested-overlay-file/,
  );
});

describe('a directory of another mount namespace', () => {
  const withOtherRoot = (action: string): ReturnType<Lab['exec']> => {
    const script = `coproc unshare --mount sh -c 'mount -t tmpfs none /var; echo; read -r line'
      read -r line <&"\${COPROC[0]}"; root=/proc/$COPROC_PID/root; ${action}; kill $COPROC_PID`;
    return lab.exec('n1', ['bash', '-c', script], { cwd: '/' });
  };

  test.each(['home', 'node'])(
    'is not replaced as the working directory of a remote exec with %s files',
    async (files) => {
      const { stdout } = await withOtherRoot(
        `cd $root/var; krgrun --files ${files} --node n2 ls || echo refused`,
      );
      expect(stdout).toBe('refused\n');
    },
  );

  test.each(['checkpoint $!', 'migrate $! n2'])('prevents `%s` as the working directory', async (command) => {
    const program = `${setprivFor(ATTACKER).join(' ')} sh -c "echo; exec sleep 60"`;
    const { stderr } = await withOtherRoot(
      `exec 3< <(cd $root/var; exec ${program}); read -r line <&3; ${command}; kill $!`,
    );
    expect(stderr).toMatch(refusalText('directory-from-other-mount-namespace'));
  });

  test('prevents a migration as the root directory', async () => {
    const start = 'exec 3< <(exec chroot $root sh -c "echo; exec sleep 60"); read -r line <&3';
    const { stderr } = await withOtherRoot(`${start}; migrate $! n2; kill $!`);
    expect(stderr).toMatch(refusalText('uses-chroot'));
  });
});

/** Python code that maps a file, writes to the mapping, and prints the process's PID. */
const writeMapping = (file: string): string =>
  `import mmap, os, time; m = mmap.mmap(os.open("${file}", os.O_RDWR), 3); m[:] = b"new"; print(os.getpid(), flush=True)`;

/** Starts a process of root's on `node` that keeps the file mapped. */
async function startMapper(node: string, file: string): Promise<{ run: TestProcess; pid: string }> {
  const script = `${writeMapping(file)}; time.sleep(600)`;
  const run = lab.spawn('n1', ['krgrun', '--node', node, 'python3', '-c', script], { cwd: '/' });
  return { run, pid: (await run.waitForOutput(/^(\d+)$/m))[1] ?? '' };
}

const runAsRoot = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script], { cwd: '/' });

// Each script makes `own` and `other` directories that repeat each other's inode numbers.
const TWIN_DIRECTORIES = [
  ['tmpfs', 'mount -t tmpfs a .; cd $PWD; mkdir own other; mount -t tmpfs b own; mount -t tmpfs c other'],
];
if (
  spawnSync('mkfs.btrfs', ['--version']).status === 0 &&
  readFileSync('/proc/filesystems', 'utf8').includes('btrfs')
)
  TWIN_DIRECTORIES.push([
    'btrfs',
    'truncate -s 128M ../image; mkfs.btrfs -q ../image; mount -o loop ../image .; cd $PWD; btrfs subvolume create own; btrfs subvolume create other',
  ]);

test.each(TWIN_DIRECTORIES)(
  "does not take the attacker's file on %s for root's file with the same inode number",
  async (type, create) => {
    const top = `${scratch.path}/${type}`;
    mkdirSync(top);
    await runAsRoot(`cd ${top}; ${create}; for f in own/file other/file ${top}.control; do printf old >$f; done
    chown ${ATTACKER} other/file; test $(stat -c %i own/file) = $(stat -c %i other/file)`);
    const attacker = startAsUser(
      lab,
      'n1',
      `exec python3 -c '${writeMapping(`${top}/other/file`)}
while not os.path.exists("${top}/own/go"): time.sleep(0.02)
file = open("${top}/own/file"); print("opened", flush=True); time.sleep(600)'`,
    );
    await attacker.waitForOutput(/^\d+$/m);
    const victim = await startMapper('n2', `${top}/own/file`);
    const control = await startMapper('n2', `${top}.control`);
    await runAsRoot(`touch ${top}/own/go`);
    await attacker.waitForOutput(/^opened$/m);
    // A recall of the victim would precede this rightful recall.
    const writer = await startMapper('n1', `${top}.control`);
    const nodeOf = (pid: string): Promise<string> => runAsRoot(`echo $(krgps -o node= -p ${pid})`);
    expect(
      await eventually(
        () => nodeOf(control.pid),
        (node) => node === 'n1',
      ),
    ).toBe('n1');
    // krgps can omit the processes of a node that replies late.
    expect(await eventually(() => nodeOf(victim.pid), Boolean)).toBe('n2');
    for (const run of [attacker, victim.run, control.run, writer.run]) run.kill('SIGKILL');
    await runAsRoot(`umount --lazy ${top}`);
  },
);

test("sees root's mapping at home, although the attacker's mappings take long to list", async () => {
  const file = `${scratch.path}/contested`;
  writeFileSync(file, 'old', { mode: 0o644 });
  const deep = scratch.path + '/d'.repeat(900);
  mkdirSync(deep, { recursive: true });
  writeFileSync(`${deep}/file`, '');
  // The kernel formats the long path again for each mapping, and the forks share the cost of the setup.
  const { run, pid } = await startPython(`import ctypes
os.getpgrp() == os.getpid() or os.setpgid(0, 0)
fd = os.open("${deep}/file", os.O_RDONLY); libc = ctypes.CDLL(None)
for _ in range(30000): libc.mmap(None, 4096, 0, 2, fd, 0)
for _ in range(15): os.fork() or time.sleep(600)`);
  const holder = await startMapper('n1', file);
  const result = await lab.exec('n1', ['krgrun', '--node', 'n2', 'python3', '-c', writeMapping(file)], {
    cwd: '/',
  });
  await runAsRoot(`kill -KILL -${pid}`);
  for (const started of [run, holder.run]) started.kill('SIGKILL');
  expect(result.stderr).toContain('cannot use the shared writable mapping');
});

test('refuses a migration when the UID belongs to a different user on the target', async () => {
  const bob = `bob:x:${ATTACKER}:${ATTACKER}::/:/bin/sh`;
  await lab.output('n2', [
    'sh',
    '-c',
    `cp /etc/passwd /etc/kept; sed -i /:${ATTACKER}:/d /etc/passwd; echo ${bob} >>/etc/passwd`,
  ]);
  const { run, pid } = await startPython('');
  expect(await migrationRefusal(pid)).toMatch(refusalText('uid-mismatch', 'n2', pid, ATTACKER, 'bob'));
  await lab.output('n2', ['mv', '/etc/kept', '/etc/passwd']);
  expect(await migrationRefusal(pid)).toBe('');
  run.kill('SIGKILL');
});

test('keeps listing processes while one process holds its mmap lock indefinitely', async () => {
  const fusePath = `${scratch.path}/slow`;
  writeFileSync(fusePath, '');
  const server = lab.spawn('n1', [
    'bash',
    '-c',
    `echo $$; exec "$@"`,
    '-',
    compileFixture('silent-fs', scratch.path),
    fusePath,
  ]);
  const [, serverPid = ''] = await server.waitForOutput(/^(\d+)\nready$/m);
  const locked = [
    'bash',
    '-c',
    `echo $$; exec "$@"`,
    '-',
    compileFixture('locked-memory', scratch.path),
    fusePath,
  ];
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...locked], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\nready$/m))[1]);
  await lab.output('n1', ['kill', '-STOP', serverPid]);
  try {
    run.stdin.write('\n');
    const readArgs = async (): Promise<string[] | undefined> => {
      const list = await callAgent(lab, 'n1', (agent) =>
        agent.listProcesses({ pids: [], withReasons: false, node: 1 }),
      );
      return list.ok
        ? list.value.processes.find((process) => process.pid === pid)?.args
        : [list.error.message];
    };
    const waitUntilArgsHidden = async (): Promise<void> => {
      while ((await readArgs())?.length !== 0) continue;
    };
    const slowestMs = await slowestResponseMs(waitUntilArgsHidden);
    expect(slowestMs).toBeLessThan(MAX_RESPONSE_MS);
  } finally {
    // Always kill the stopped file server, which releases the mmap lock. The lock would also block anybody
    // who runs ps on the test machine.
    await lab.output('n1', ['kill', '-KILL', serverPid]);
  }
  await lab.output('n1', ['umount', '--lazy', fusePath]);
  // After the hang, the agent refuses to inspect this user's processes for a while. Wait for that period to
  // end.
  const next = await startPython('');
  await eventually(
    () => migrationRefusal(next.pid),
    (message) => message === '',
  );
  next.run.kill('SIGKILL');
});
