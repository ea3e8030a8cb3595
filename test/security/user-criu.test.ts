// Security tests for a CRIU that runs with a user's credentials. The user is assumed to control that CRIU, so
// each test wraps CRIU in a script that attacks with CRIU's credentials, capabilities and descriptors. See
// docs/design/unprivileged-criu.md.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { assertOnlyCriuImages } from '../../agent/checkpoint/store';
import { identifyFiles, type FileLookup } from '../../agent/migration/preflight/file-identity';
import { listTreeFiles, provenAccess } from '../../agent/migration/preflight/tree-files';
import { confirmedRootOpened } from '../../agent/migration/target/arrival-checks';
import { entriesOf, imageOf } from '../../agent/platform/criu/image-format';
import { withInheritedFiles, type InheritedFile } from '../../agent/platform/criu/image-root-opened';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { subordinateGroupReason } from '../../agent/platform/linux/subordinate-ids';
import { restartArguments } from '../../agent/platform/native/restart-arguments';
import { UserFiles } from '../../agent/platform/native/user-files';
import { formatRefusal } from '../../proto/errors';
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually, migrateTo, scratchDirectory, tryMigrate } from '../helpers/migration';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

const NOTES = '/tmp/criu-notes';
const SHELL = 'ulimit -n 500; echo $$ started; while read -r line; do eval "$line"; done';
const scratch = scratchDirectory();
let lab: Lab;
let criu: string;
let commandCount = 0;

const pathOn = (node: string, path: string): string => join('/proc', String(lab.initPid(node)), 'root', path);

beforeAll(async () => {
  lab = await sharedLab();
  criu = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
});
afterEach(restoreCriu);
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/** Runs `attack` before each dump or restore on `node`. The script can append its findings to $NOTES. */
function controlCriu(node: string, step: 'dump' | 'restore', attack: string): void {
  const script = `#!/bin/bash\nNOTES=${NOTES}\n(unset LD_PRELOAD\n${attack}\n)\nexec ${criu} "$@"\n`;
  writeFileSync(pathOn(node, '/tmp/evil-criu'), script, { mode: 0o755 });
  rmSync(pathOn(node, NOTES), { force: true });
  writeFileSync(pathOn(node, `/run/krg/failpoints/criu-${step}`), 'KRG_CRIU_COMMAND=/tmp/evil-criu');
}

function restoreCriu(): void {
  for (const node of ['n1', 'n2'])
    for (const step of ['dump', 'restore'])
      rmSync(pathOn(node, `/run/krg/failpoints/criu-${step}`), { force: true });
}

const notesOn = (node: string): string => readFileSync(pathOn(node, NOTES), 'latin1');

async function startShell(prefix = setprivFor(ATTACKER)): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn('n1', [...prefix, 'bash', '-c', SHELL], { cwd: '/' });
  return { run, pid: Number((await run.waitForOutput(/^(\d+) started$/m))[1]) };
}

/** Starts a shell and migrates it to n2, where the next dump runs with the user's credentials. */
async function startGuest(): Promise<{ run: TestProcess; pid: number }> {
  const shell = await startShell();
  await migrateTo(lab, shell.pid, 'n2');
  return shell;
}

async function outputOf(run: TestProcess, command: string): Promise<string> {
  const marker = `result${(commandCount += 1)}`;
  run.stdin.write(`echo ${marker} $(${command})\n`);
  return (await run.waitForOutput(new RegExp(`^${marker} (.*)$`, 'm')))[1] ?? '';
}

async function migrationError(pid: number, target: string): Promise<string> {
  const result = await tryMigrate(lab, pid, target);
  return result.ok ? 'migrated' : formatRefusal(result.error);
}

async function expectNoProcess(node: string, commandLine: string): Promise<void> {
  await eventually(
    async () => (await lab.exec(node, ['pgrep', '-fxa', commandLine])).stdout,
    (found) => found === '',
  );
}

describe("a user's dump", () => {
  test("gets neither the agent's session nor its environment", async () => {
    const { run, pid } = await startGuest();
    const agent = (await lab.output('n2', ['pgrep', '-P', '1', '-x', 'krgd'])).trim();
    expect(await lab.output('n2', ['cat', `/proc/${agent}/environ`])).toContain('HOME=');
    controlCriu('n2', 'dump', 'echo "${HOME-none}" >$NOTES; while [ -s $NOTES ]; do sleep 0.05; done');
    const migrating = migrateTo(lab, pid, 'n1');
    const notes = await eventually(
      async () => (await lab.exec('n2', ['cat', NOTES])).stdout,
      (text) => text.endsWith('\n'),
    );
    const criuPid = (await lab.output('n2', ['pgrep', '-of', '^/bin/bash /tmp/evil-criu'])).trim();
    const sessions = await lab.output('n2', ['ps', '-o', 'sid=', '-p', `${agent},${criuPid}`]);
    restoreCriu();
    rmSync(pathOn('n2', NOTES));
    await migrating;
    run.kill('SIGKILL');
    expect([new Set(sessions.trim().split(/\s+/)).size, notes.trim()]).toEqual([2, 'none']);
  });

  test('fails if it contains anything but plain images, and the process keeps running', async () => {
    const { run, pid } = await startGuest();
    for (const [attack, error] of [
      [': >krg-unit', 'not a CRIU image'],
      ['ln -s /etc/shadow extra.img', 'cannot open extra.img'],
      ['mkfifo extra.img', 'not a regular file'],
      ['mkdir extra.img', 'not a regular file'],
      [': >one.img; ln one.img two.img', 'with one name'],
      ['truncate -s 1G extra.img', 'sparse'],
    ] as const) {
      controlCriu('n2', 'dump', attack);
      expect(await migrationError(pid, 'n1')).toMatch(refusalText('criu-dump-failed', error));
    }
    expect(await outputOf(run, 'id -u')).toBe(String(ATTACKER));
    run.kill();
  });

  test('is copied, so a descriptor that the user keeps does not reach the images that root sends', async () => {
    const { run, pid } = await startGuest();
    const failpoint = pathOn('n2', '/run/krg/failpoints/source-dumped');
    // A process outside CRIU's process tree takes over the descriptor.
    const keep = `import socket, sys; s = socket.socket(socket.AF_UNIX); s.bind("\\0keep"); s.listen()
print("listening", flush=True); f = open(socket.recv_fds(s.accept()[0], 1, 1)[1][0], "wb", 0)
input(); f.write(b"damaged" * 9); print("written", flush=True)`;
    const keeper = lab.spawn('n2', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', keep], { cwd: '/' });
    await keeper.waitForOutput(/listening/);
    const pass =
      'import socket; s = socket.socket(socket.AF_UNIX); s.connect("\\0keep"); socket.send_fds(s, [b"x"], [1])';
    controlCriu('n2', 'dump', `/usr/bin/python3 -c '${pass}' >inventory.img`);
    writeFileSync(failpoint, 'pause');
    const migrating = migrationError(pid, 'n1');
    await eventually(
      () => lab.exec('n2', ['test', '-e', '/run/krg/failpoints/source-dumped.reached']),
      ({ code }) => code === 0,
    );
    keeper.stdin.write('\n');
    await keeper.waitForOutput(/written/);
    rmSync(failpoint);
    expect(await migrating).toBe('migrated');
    run.kill();
  });

  test("with a malformed image fails without harm to the target's agent", async () => {
    const { run, pid } = await startGuest();
    const agentPid = (): Promise<string> => lab.output('n1', ['pgrep', '-ox', 'krgd']);
    const before = await agentPid();
    controlCriu('n2', 'dump', 'printf 123456789 >core-1.img');
    expect(await migrationError(pid, 'n1')).not.toBe('migrated');
    expect(await outputOf(run, 'id -u')).toBe(String(ATTACKER));
    expect(await agentPid()).toBe(before);
    run.kill();
  });

  test('leaves no process behind, has no way out of its directories, and sets no priority', async () => {
    const { run, pid } = await startGuest();
    // A core image for the guest's PID 1 with the nice value -20, which root would apply after the restore.
    const thread = Writer.create().uint32(24).sint32(-20).finish();
    const message = Buffer.from(Writer.create().uint32(42).bytes(thread).finish());
    writeFileSync(pathOn('n2', '/tmp/core'), imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]));
    const attack = `cp /tmp/core core-1.img; setsid -f sleep 701
      cd -P /proc/self/fd/3000/../../../../../../../..; ls >$NOTES`;
    controlCriu('n2', 'dump', attack);
    const initPriorities = (): Promise<string> => lab.output('n1', ['ps', '-o', 'ni=', '-C', 'krg-init']);
    const before = await initPriorities();
    await migrateTo(lab, pid, 'n1');
    expect(notesOn('n2')).toMatch(/^cgroup\.freeze$/m);
    expect(await initPriorities()).toBe(before);
    await expectNoProcess('n2', 'sleep 701');
    run.kill();
  });
});

test('gives no request to a CRIU that still has the capabilities for entering the sandbox', async () => {
  const { run, pid } = await startShell();
  // The user can make the preloaded library, which drops those capabilities, fail to load.
  const script = `#!/bin/bash\nunset LD_PRELOAD\nexec ${criu} "$@"`;
  controlCriu('n2', 'restore', '');
  writeFileSync(pathOn('n2', '/tmp/evil-criu'), script);
  expect(await migrationError(pid, 'n2')).toMatch(refusalText('criu-restore-failed'));
  restoreCriu();
  await migrateTo(lab, pid, 'n2');
  controlCriu('n2', 'dump', '');
  writeFileSync(pathOn('n2', '/tmp/evil-criu'), script);
  expect(await migrationError(pid, 'n1')).toMatch(refusalText('criu-dump-failed'));
  run.kill();
});

// CRIU's CUDA plugin thaws the tree after krg's checks. /tmp/plugins stands for CRIU's default directory.
test('CRIU loads no plugin', async () => {
  const script = `#!/bin/sh\nexport CRIU_LIBS_DIR=\${CRIU_LIBS_DIR:-/tmp/plugins}\nexec ${criu} "$@"\n`;
  await lab.output('n1', ['sh', '-c', 'mkdir -p /tmp/plugins; echo invalid >/tmp/plugins/plugin.so']);
  writeFileSync(pathOn('n1', '/tmp/plugin-criu'), script, { mode: 0o755 });
  writeFileSync(pathOn('n1', '/run/krg/failpoints/criu-dump'), 'KRG_CRIU_COMMAND=/tmp/plugin-criu');
  const { run, pid } = await startShell();
  expect(await migrationError(pid, 'n2')).toBe('migrated');
  run.stdin.end();
});

test("survives a malformed response from a user's CRIU", async () => {
  const { run, pid } = await startGuest();
  const agentPid = (): Promise<string> => lab.output('n2', ['pgrep', '-ox', 'krgd']);
  const before = await agentPid();
  controlCriu('n2', 'dump', '');
  const script = `#!/bin/bash
    fd=\${KRG_CRIU_SOCKET:-\${@: -1}}; dd bs=65536 count=1 <&$fd >/dev/null; env printf '\\017' >&$fd`;
  writeFileSync(pathOn('n2', '/tmp/evil-criu'), script);
  expect(await migrationError(pid, 'n1')).toMatch(refusalText('criu-dump-failed'));
  expect(await agentPid()).toBe(before);
  run.kill();
});

describe('memory that the kernel hides from the user', () => {
  const HIDDEN = refusalText('setuid-program');
  const BECOME_USER = `os.setgroups([]); os.setgid(${ATTACKER}); os.setuid(${ATTACKER})`;

  function copyPython(mode: number): string {
    const python = join(scratch.path, `python-${(commandCount += 1)}`);
    chmodSync(scratch.path, 0o755);
    copyFileSync('/usr/bin/python3', python);
    chmodSync(python, mode);
    return python;
  }

  async function migratePython(command: readonly string[], statements: string): Promise<string> {
    const program = `import ctypes, os, threading; libc = ctypes.CDLL(None)\n${statements}
print(os.getpid(), flush=True); input()`;
    const run = lab.spawn('n1', [...command, '-c', program], { cwd: '/' });
    const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
    return migrationError(pid, 'n2').finally(() => run.kill());
  }

  // env(1) gives up the capabilities with which setpriv could read any program.
  test.each([
    ['refuses a setuid program that has dropped its privileges', 0o4755, HIDDEN],
    ['refuses a setgid program that has dropped its privileges', 0o2755, HIDDEN],
    ['refuses a program that the user cannot read', 0o711, HIDDEN],
    [
      'finds no hidden memory in a program that has merely made itself non-dumpable',
      0o755,
      refusalText('non-dumpable'),
    ],
  ])('%s', async (_title, mode, expected) => {
    const drop =
      'os.setresgid(*[os.getgid()] * 3); os.setresuid(*[os.getuid()] * 3); libc.prctl(4, 0, 0, 0, 0)';
    expect(await migratePython([...setprivFor(ATTACKER), 'env', copyPython(mode)], drop)).toMatch(expected);
  });

  test('neither checkpoints a non-dumpable program nor migrates it by force', async () => {
    const program =
      'import ctypes, os; ctypes.CDLL(None).prctl(4, 0, 0, 0, 0); print(os.getpid(), flush=True); input()';
    const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'env', '/usr/bin/python3', '-c', program], {
      cwd: '/',
    });
    try {
      const [pid = ''] = await run.waitForOutput(/^\d+$/m);
      for (const command of [
        ['checkpoint', pid],
        ['migrate', '--force', pid, 'n2'],
      ])
        expect((await lab.exec('n1', command)).stderr).toMatch(refusalText('non-dumpable'));
    } finally {
      run.kill();
    }
  });

  test('refuses a program that has dropped its file capabilities', async () => {
    const python = copyPython(0o755);
    const grant = `import os, struct; os.setxattr("${python}", "security.capability", struct.pack("5I", 0x2000001, 1 << 13, 0, 0, 0))`;
    expect(spawnSync('/usr/bin/python3', ['-c', grant]).status).toBe(0);
    const drop = 'libc.capset((ctypes.c_uint * 2)(0x20080522, 0), bytes(24))';
    expect(await migratePython([...setprivFor(ATTACKER), 'env', python], drop)).toMatch(HIDDEN);
  });

  test('refuses a process that root started, like an sshd session', async () => {
    expect(await migratePython(['/usr/bin/python3'], BECOME_USER)).toMatch(HIDDEN);
  });

  test('refuses a process in which another thread is still root', async () => {
    const mainThreadOnly = `threading.Thread(target=libc.pause, daemon=True).start()
for call in 119, 117: libc.syscall(call, *[${ATTACKER}] * 3)
libc.prctl(4, 1, 0, 0, 0)`;
    expect(await migratePython(['/usr/bin/python3'], mainThreadOnly)).toMatch(
      refusalText('mixed-credentials'),
    );
  });

  test('dumps no process that has become root since the migration was authorized', async () => {
    const { run, pid } = await startShell();
    const failpoint = pathOn('n2', '/run/krg/failpoints/target-prepared');
    writeFileSync(failpoint, 'pause');
    const migrating = migrationError(pid, 'n2');
    await eventually(() => Promise.resolve(existsSync(`${failpoint}.reached`)), Boolean);
    run.stdin.write(
      `exec ${copyPython(0o4755)} -c 'import os; os.setuid(0); os.execl("/bin/sh", "sh", "-c", "echo root; read x")'\n`,
    );
    await run.waitForOutput(/^root$/m);
    rmSync(failpoint);
    expect(await migrating).toMatch(refusalText('credentials-changed'));
    run.kill();
  });

  test.each([
    ['its user', ATTACKER],
    ['root', 0],
  ])("dumps no process that has become root while %s's checkpoint request waited", async (_who, uid) => {
    const { run, pid } = await startShell();
    const admitted = pathOn('n1', '/run/krg/failpoints/checkpoint-admitted');
    const prewarmed = pathOn('n1', '/run/krg/failpoints/checkpoint-prewarmed');
    writeFileSync(admitted, 'pause');
    const request = asUser(lab, 'n1', `checkpoint ${pid}`, { uid });
    await eventually(() => Promise.resolve(existsSync(`${admitted}.reached`)), Boolean);
    run.stdin.write(
      `exec ${copyPython(0o4755)} -c 'import os; os.setuid(0); print("root", flush=True); input()'\n`,
    );
    await run.waitForOutput(/^root$/m);
    writeFileSync(prewarmed, 'pause');
    rmSync(admitted);
    const workers = await eventually(
      () => lab.exec('n1', ['pgrep', '-af', `krg-criu-worker .*/${pid}.skip`]),
      ({ code }) => code === 0,
    ).finally(() => rmSync(prewarmed));
    expect((await request).stderr).toMatch(refusalText('elevated-program'));
    expect(workers.stdout).toContain(`--user ${ATTACKER}:`);
    run.kill();
  });

  test("never dumps a setuid program that hides below one of krg's helpers", async () => {
    const { run, pid } = await startGuest();
    await migrateTo(lab, pid, 'n1');
    await lab.output('n1', ['install', '-m', '4755', '/bin/sleep', '/var/tmp/setuid-sleep']);
    const helper = join(__dirname, '../../native/build/krg-user-files');
    const hidden = `/var/tmp/setuid-sleep 706 & exec ${helper} serve < <(exec sleep 705)`;
    run.stdin.write(`(${hidden}) </dev/null >/dev/null 2>&1 &\n`);
    const parentName = "ps -o comm= -p $(ps -o ppid= -p $(pgrep -fx '/var/tmp/setuid-sleep 706'))";
    await eventually(
      () => lab.exec('n1', ['sh', '-c', `pgrep -fx 'sleep 705' && ${parentName}`]),
      ({ stdout }) => stdout.includes('krg-user-files'),
    );
    const { stderr } = await asUser(lab, 'n1', `checkpoint ${pid}`);
    await lab.output('n1', ['sh', '-c', "rm /var/tmp/setuid-sleep; kill $(pgrep -f '^[^ ]*sleep 70[56]$')"]);
    expect(stderr).toMatch(refusalText('unchecked-child'));
    run.kill();
  });

  test('never dumps as root a tree whose freezer a user may still control', async () => {
    const { run, pid } = await startShell([]);
    for (const node of ['n2', 'n1']) await migrateTo(lab, pid, node);
    // The state after a dump of the tree with a user's credentials.
    const delegation = `const { Cgroups } = require('${join(__dirname, '../../dist/agent/platform/linux/cgroups')}');
      const cgroups = new Cgroups();
      const path = cgroups.path('guests/' + cgroups.childNames('guests').find((name) => name.startsWith('${pid}.')));
      Cgroups.delegateFreezer(path, ${ATTACKER});
      const options = { uid: ${ATTACKER}, gid: ${ATTACKER}, cwd: path };
      child_process.execSync('chgrp ${ATTACKER} cgroup.freeze && chmod 666 cgroup.freeze', options);
      Cgroups.reclaimFreezer(path);
      console.log(fs.statSync(path + '/cgroup.freeze').mode.toString(8));`;
    const mode = await lab.output('n1', [process.execPath, '-e', delegation]);
    expect((await lab.exec('n1', ['checkpoint', String(pid)])).stderr).toMatch(
      refusalText('freezer-delegated'),
    );
    expect(mode).toBe('100644');
    run.kill();
  });

  test("refuses securebits, which a user's CRIU cannot restore, and the program continues", async () => {
    const { run, pid } = await startShell([
      'setpriv',
      '--securebits',
      '+no_setuid_fixup_locked',
      ...setprivFor(ATTACKER),
    ]);
    expect(await migrationError(pid, 'n2')).toMatch(refusalText('securebits-unverifiable'));
    expect(await outputOf(run, 'echo alive')).toBe('alive');
    run.kill();
  });

  test('never freezes a tree in the cgroup of an earlier dump, which a user may have kept alive', async () => {
    const { run, pid } = await startShell();
    const freezerOfNextDump = async (): Promise<string> => {
      const failpoint = pathOn('n1', '/run/krg/failpoints/source-frozen');
      rmSync(`${failpoint}.reached`, { force: true });
      writeFileSync(failpoint, 'pause');
      const request = lab.output('n1', ['checkpoint', String(pid)]);
      await eventually(() => Promise.resolve(existsSync(`${failpoint}.reached`)), Boolean);
      const cgroup = await lab.output('n1', ['grep', '^0::.*freeze', `/proc/${pid}/cgroup`]);
      rmSync(failpoint);
      await request;
      rmSync(`${failpoint}.reached`, { force: true });
      return cgroup;
    };
    expect(await freezerOfNextDump()).not.toBe(await freezerOfNextDump());
    run.kill();
  });

  test('never dumps a setuid program that has made root its real user, even for root', async () => {
    const { run, pid } = await startShell();
    run.stdin.write(
      `exec ${copyPython(0o4755)} -c 'import os; os.setuid(0); print("root", flush=True); input()'\n`,
    );
    await run.waitForOutput(/^root$/m);
    const { stderr } = await lab.exec('n1', ['checkpoint', String(pid)]);
    run.kill();
    expect(stderr).toMatch(refusalText('elevated-program'));
  });
});

// A process outside the tree can replace the descriptors and the memory through which CRIU talks to its parasite
// code, and so make CRIU write to any file or address.
describe('a dump outside a sandbox', () => {
  test("has only the user's credentials, for a checkpoint, a first migration and a tree that has returned", async () => {
    const { run, pid } = await startShell();
    controlCriu('n1', 'dump', "echo $(id -u) $(sed -n 's/^CapPrm://p' /proc/self/status) >>$NOTES");
    await lab.output('n1', ['checkpoint', String(pid)]);
    for (const node of ['n2', 'n1', 'n2']) await migrateTo(lab, pid, node);
    expect(notesOn('n1')).toMatch(new RegExp(`^(${ATTACKER} 0000010[08]00000000\n){3}$`));
    run.kill();
  });

  test('holds no writable file outside its scratch directory, and keeps the memory out of that directory', async () => {
    const { run, pid } = await startShell();
    const listFiles =
      'for fd in /proc/$$/fd/*; do [ -f $fd -a ! -O $fd ] && ls -l $fd; done | grep ^l.w >$NOTES';
    controlCriu('n1', 'dump', `${listFiles}; prlimit --pid $$ --fsize=1000000`);
    run.stdin.write('text=$(seq 500000)\n');
    const expected = await outputOf(run, 'echo $text | cksum');
    await lab.output('n1', ['checkpoint', String(pid)]);
    await lab.output('n1', ['migrate', '--mode', 'copy', String(pid), 'n2']);
    expect(await outputOf(run, 'echo $text | cksum')).toBe(expected);
    expect(notesOn('n1')).toBe('');
    run.kill();
  });

  test('has a scratch directory of 1 GiB outside a sandbox', async () => {
    const { run, pid } = await startShell();
    controlCriu('n1', 'dump', "echo $(($(stat -f -c '%b * %S' .))) >$NOTES");
    await lab.output('n1', ['checkpoint', String(pid)]);
    expect(Number(notesOn('n1'))).toBe(2 ** 30);
    run.kill();
  });

  test('is not started for a tree whose deleted files together exceed the limit', async () => {
    const { run, pid } = await startShell();
    const holdDeleted = (fd: number, size: string): string =>
      `file=$(mktemp); fallocate -l ${size} $file; exec ${fd}<$file; rm $file`;
    // Two descriptors of one file count once. The size is rounded up, and includes a fragmented file's extent blocks.
    run.stdin.write(`${holdDeleted(7, '101888K')}; exec 8<&7; ${holdDeleted(9, '200M')}\n`);
    await outputOf(run, 'echo ready');
    expect(await migrationError(pid, 'n2')).toMatch(refusalText('deleted-file-too-large', '300 MiB'));
    run.kill();
  });

  // The user can make the library fail to load, with prlimit(2).
  test("gets no request without krg's preloaded library", async () => {
    const { run, pid } = await startShell();
    controlCriu('n1', 'dump', `${criu} "$@"; echo $? >$NOTES; kill -9 $$`);
    expect(await migrationError(pid, 'n2')).toMatch(refusalText('criu-dump-failed'));
    expect(notesOn('n1')).toMatch(/^[1-9]/);
    run.kill();
  });

  test('ignores an orphan that the user may not trace', async () => {
    const { run, pid } = await startGuest();
    await migrateTo(lab, pid, 'n1');
    const orphan =
      'import ctypes, os, time; ctypes.CDLL(None).prctl(4, 0, 0, 0, 0); print(os.getpid(), flush=True); os.close(1); time.sleep(100)';
    const orphanPid = await outputOf(run, `setsid -f /usr/bin/python3 -c '${orphan}' </dev/null 2>/dev/null`);
    const result = await lab.exec('n1', ['checkpoint', String(pid)]);
    run.stdin.end(`kill ${orphanPid}\n`);
    expect(result).toMatchObject({ code: 0, stderr: '' });
  });

  test.each([
    [
      'a connection that was accepted at a relative path',
      `server = socket.create_server('sock', family=socket.AF_UNIX); client = socket.socket(socket.AF_UNIX)
client.connect('sock'); accepted = server.accept(); server.close()`,
    ],
    ['a mapped file that only root can open', 'mapped = mmap.mmap(5, 0, mmap.MAP_PRIVATE)'],
    ['a watch on a mount that the user cannot list', "libc.inotify_add_watch(libc.inotify_init(), b'.', 2)"],
  ])('handles %s', async (_title, statements) => {
    const prepare = `mkdir -p /srv/dump; mount -t tmpfs -o mode=711 none /srv/dump; cd /srv/dump
      mkdir -m 700 private own; chown ${ATTACKER} own; umask 77; seq 100 >private/file; cd own; exec "$@" 5<../private/file`;
    const program = `import ctypes, mmap, os, socket; libc = ctypes.CDLL(None)\n${statements}
print(os.getpid(), flush=True); input()`;
    const run = lab.spawn('n1', [
      'sh',
      '-ec',
      prepare,
      'sh',
      ...setprivFor(ATTACKER),
      '/usr/bin/python3',
      '-c',
      program,
    ]);
    const [pid = ''] = await run.waitForOutput(/^\d+$/m);
    const result = await lab.exec('n1', ['checkpoint', pid]);
    run.stdin.end('\n');
    await run.result();
    await lab.output('n1', ['umount', '-l', '/srv/dump']);
    expect(result).toMatchObject({ code: 0, stderr: '' });
  });

  test('finds the files of more inotify watches than the preflight examines', async () => {
    const program = `import ctypes, os, tempfile
libc = ctypes.CDLL(None)
fd, directory = libc.inotify_init(), tempfile.mkdtemp(dir='/dev/shm')
for name in range(4200):
    open(f'{directory}/{name}', 'w').close()
    assert libc.inotify_add_watch(fd, f'{directory}/{name}'.encode(), 2) > 0
print(os.getpid(), flush=True); input()`;
    const run = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program], { cwd: '/' });
    const [pid = ''] = await run.waitForOutput(/^\d+$/m);
    expect(await lab.exec('n1', ['checkpoint', pid])).toMatchObject({ code: 0, stderr: '' });
    run.kill();
  });
});

describe("a user's restore", () => {
  // One process keeps only CRIU's capability, and the other only the raised limit.
  const KEEP_PRIVILEGES = `setsid -f prlimit --nofile=500 sleep 702
    setsid -f setpriv --ambient-caps=-all --inh-caps=-all sleep 703
    until [ $(pgrep -fxc 'sleep 70[23]') = 2 ]; do sleep 0.02; done
    exec 3>&2 >$NOTES
    for file in * /proc/self/fd/3; do [ -f $file -a -w $file ] && echo $file is writable; done
    [ -f /proc/self/fd/3 ] && echo the log is a file`;

  test('cannot write to the images or to a log file, and ends every process that keeps a capability or a limit', async () => {
    const { run, pid } = await startGuest();
    controlCriu('n1', 'restore', KEEP_PRIVILEGES);
    await migrateTo(lab, pid, 'n1');
    await expectNoProcess('n1', 'sleep 70[23]');
    expect(notesOn('n1')).toBe('');
    expect(await outputOf(run, 'ulimit -Hn')).toBe('500');
    run.kill();
  });

  test('has the same bounds in a restart from a checkpoint', async () => {
    const { run, pid } = await startShell();
    await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
    await run.result();
    controlCriu('n1', 'restore', KEEP_PRIVILEGES);
    const restarted = lab.spawn('n1', [...setprivFor(ATTACKER), 'restart', String(pid)], { cwd: '/' });
    expect(await outputOf(restarted, 'id -u')).toBe(String(ATTACKER));
    await expectNoProcess('n1', 'sleep 70[23]');
    expect(notesOn('n1')).toBe('');
    expect(await outputOf(restarted, 'ulimit -Hn')).toBe('500');
    restarted.stdin.end();
    await restarted.result();
  });

  test("gives CRIU the program's own hard limits and no_new_privs, and reports CRIU's error", async () => {
    const limited = [
      'prlimit',
      '--nproc=4000',
      '--memlock=65536',
      '--as=1073741824',
      'setpriv',
      '--no-new-privs',
    ];
    const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...limited, 'bash', '-c', SHELL], { cwd: '/' });
    const pid = Number((await run.waitForOutput(/^(\d+) started$/m))[1]);
    await migrateTo(lab, pid, 'n2');
    const report =
      'echo $(ulimit -Hu) $(ulimit -Hl) $(ulimit -Hv) $(grep NoNewPrivs /proc/self/status) >$NOTES';
    controlCriu('n1', 'restore', `${report}; echo 'Error (a.c:1): the first error' >>restore.log; kill $$`);
    expect(await migrationError(pid, 'n1')).toMatch(refusalText('criu-restore-failed', 'the first error'));
    expect(notesOn('n1')).toBe('4000 64 1048576 NoNewPrivs: 1\n');
    run.kill();
  });

  test("is refused if it takes a PID from another node's range", async () => {
    const { run, pid } = await startGuest();
    const takenPid = (3 << 16) + 4321;
    const clone = `import ctypes, os, struct; pid = ctypes.c_int(${takenPid})
if ctypes.CDLL(None).syscall(435, struct.pack("10Q", 0, 0, 0, 0, 17, 0, 0, 0, ctypes.addressof(pid), 1), 80) == 0:
  os.execlp("sleep", "sleep", "704")`;
    controlCriu('n1', 'restore', `/usr/bin/python3 -c '${clone}'`);
    expect(await migrationError(pid, 'n1')).toMatch(refusalText('restored-pids-differ', takenPid));
    await expectNoProcess('n1', 'sleep 704');
    run.kill();
  });

  test("finds neither files nor system calls in the helper that holds the tree's ptys", async () => {
    const program =
      'import os; pty = os.openpty(); print(os.getpid(), flush=True); input(); print(os.isatty(pty[0]))';
    const run = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program], { cwd: '/' });
    const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
    const attack = `cd /proc/\${KRG_MASTERS%%;*}; for try in $(seq 100); do ls fd && break; sleep 0.05; done
      (ls root/..; grep ^Seccomp: status) >$NOTES 2>&1`;
    controlCriu('n2', 'restore', attack);
    await migrateTo(lab, pid, 'n2');
    expect(notesOn('n2')).toMatch(/^ls: .*Permission denied\nSeccomp:\t2\n$/);
    run.stdin.write('\n');
    await run.waitForOutput(/^True$/m);
  });
});

// Only an unreaped child of krg-restart keeps its PID, to which krg-restart forwards signals.
test.each([
  ['accepts a child of krg-restart as the restored process', 'create(CLONE_PARENT, 0)', 7],
  ["makes root act on no process that a user's CRIU has not created", 'pass', 1],
  ["makes root act on no process that a user's CRIU can reap", 'create(0, signal.SIGCHLD)', 1],
  ['makes root act on no process that is only a tracee of krg-restart', 'create_tracee()', 1],
])(
  '%s',
  async (_title, creation, code) => {
    const { run, pid } = await startShell();
    await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
    await run.result();
    // The script reports the post-restore stage and success to root's krg-restart, without restoring anything.
    const script = String.raw`#!/usr/bin/python3
import ctypes, os, signal
CLONE3, CLONE_PTRACE, CLONE_PARENT, fd, pid = 435, 0x2000, 0x8000, int(os.environ['KRG_CRIU_SOCKET']), ctypes.c_int(${pid})
def create(flags, exit_signal):
    arguments = (ctypes.c_uint64 * 10)(flags, 0, 0, 0, exit_signal, 0, 0, 0, ctypes.addressof(pid), 1)
    child = ctypes.CDLL('libc.so.6').syscall(CLONE3, arguments, 80)  # bypasses krg's preloaded library
    if child == 0: os._exit(7)
    assert child == pid.value
def create_tracee():
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    assert ctypes.CDLL(None).ptrace(0, 0, 0, 0) == 0  # PTRACE_TRACEME
    create(CLONE_PTRACE, signal.SIGCHLD)
os.read(fd, 65536)
${creation}
os.write(fd, b'\x08\x06\x10\x01\x2a\x0e\x0a\x0cpost-restore')
open('${NOTES}', 'w').write('reported')
if os.read(fd, 65536): open('${NOTES}', 'w').write('accepted')
os.write(fd, b'\x08\x02\x10\x01')`;
    controlCriu('n1', 'restore', '');
    writeFileSync(pathOn('n1', '/tmp/evil-criu'), script);
    const result = await lab.exec('n1', ['timeout', '-s', 'KILL', '20', 'restart', String(pid)]);
    expect([notesOn('n1'), result.code]).toEqual([code === 1 ? 'reported' : 'accepted', code]);
  },
  60_000,
);

test('lets root open a file with no more access than the process had, whatever the images say', () => {
  const [O_LARGEFILE, O_PATH] = [0o100000, 0o10000000];
  const isOpenedByRoot = (realFlags: number, forgedFlags: number): boolean => {
    const fd = {
      link: '/etc/shadow',
      mode: 0o100640,
      flags: realFlags,
      dev: 1,
      inode: 2,
      uniqueId: '2',
      verifiedId: '2',
    };
    const [file] = listTreeFiles([{ pid: 1, fd }] as never, [], []);
    const entry = Writer.create().uint32(16).uint32(forgedFlags).uint32(50).string(fd.link).finish();
    const message = Buffer.from(Writer.create().uint32(26).bytes(entry).finish());
    const inherited: InheritedFile[] = [];
    withInheritedFiles(
      imageOf(Buffer.alloc(8), [{ message, raw: Buffer.alloc(0) }]),
      [{ ...file, access: provenAccess(file as never, fd) } as never],
      new Set(),
      inherited,
    );
    return inherited.length > 0;
  };
  const modes = [O_PATH, O_LARGEFILE, O_LARGEFILE | 1, O_LARGEFILE | 2]; // nothing, read, write, both
  expect(modes.map((real) => modes.map((forged) => isOpenedByRoot(real, forged)))).toEqual([
    [true, false, false, false],
    [true, true, false, false],
    [true, false, true, false],
    [true, true, true, true],
  ]);
});

test("does not credit root's file with the access mode of a descriptor that replaces it", async () => {
  const program = `import os, tempfile; own = tempfile.TemporaryFile(); path = os.open("/etc/shadow", os.O_PATH)
print(flush=True)
while True:
  for fd in range(10, 60): os.dup2(own.fileno(), fd); os.dup2(path, fd + 50)
  for fd in range(10, 60): os.dup2(path, fd); os.dup2(own.fileno(), fd + 50)`;
  const [command = '', ...args] = [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program];
  const child = spawn(command, args, { cwd: '/', env: {} });
  const files = new UserFiles(join(__dirname, '../../native/build'));
  const lookup: FileLookup = (names, withHeader) => files.follow(names, withHeader);
  const accesses = new Set<number | undefined>();
  try {
    await once(child.stdout, 'data');
    const outerPid = child.pid ?? 0;
    const startTicks = readStat(outerPid)?.startTicks ?? 0;
    for (let round = 0; round < 200; round++) {
      const listed = await files.descriptors([{ outerPid, startTicks, uid: ATTACKER }]);
      const descriptors = 'open' in listed ? listed.open.flat().map((fd) => ({ pid: 1, fd })) : [];
      for (const file of await identifyFiles(files, lookup, 'self', listTreeFiles(descriptors, [], [])))
        if (file.inode === statSync('/etc/shadow').ino) accesses.add(file.access);
    }
  } finally {
    child.kill('SIGKILL');
    files.close();
  }
  expect([...accesses]).toEqual([0]);
});

test('lets root open only those announced files that the frozen tree still has', () => {
  const files = [
    { path: '/var/log/kept', access: 2 },
    { path: '/etc/passwd', access: 2 },
    { path: '/etc/shadow', access: 1 },
  ];
  const frozen = [files[0], { path: '/etc/passwd', access: 1 }];
  expect(confirmedRootOpened(files, { files } as never, { files: frozen } as never)).toEqual([files[0]]);
});

test('sends no unreadable deleted file whose descriptor is in flight in a socket', async () => {
  const program = `import os, socket, sys
ends = socket.socketpair(); fd = os.open("/tmp/old-shadow", os.O_PATH)
socket.send_fds(ends[0], [b"x"], [fd]); os.close(fd)
print(os.getpid(), flush=True); print(sys.stdin.readline(), end="")`;
  writeFileSync(pathOn('n1', '/tmp/old-shadow'), 'canary', { mode: 0o600 });
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  rmSync(pathOn('n1', '/tmp/old-shadow'));
  // The target has the same check, so the failpoint proves that the source refuses.
  const failpoint = pathOn('n1', '/run/krg/failpoints/source-sent');
  writeFileSync(failpoint, 'fail');
  const result = await lab.exec('n1', ['migrate', String(pid), 'n2']).finally(() => rmSync(failpoint));
  expect(result).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/holds descriptors.*\[socket-queue-not-empty\]/) as string,
  });
  run.stdin.end('alive\n');
  expect(await run.result()).toMatchObject({ code: 0, stdout: `${pid}\nalive\n` });
});

test('rejects a received checkpoint with so many files that the agent would stall', async () => {
  const images = mkdtempSync(join(scratch.path, 'images-'));
  writeFileSync(join(images, 'hashes-0'), '');
  for (let index = 1; index <= 16_384; index++)
    linkSync(join(images, 'hashes-0'), join(images, `hashes-${index}`));
  await expect(assertOnlyCriuImages(images)).rejects.toThrow('16385 files');
});

test("rejects an image whose empty entries would exhaust the agent's memory", () => {
  expect(() => entriesOf(Buffer.alloc(5 << 20)).length).toThrow('more than 131072 entries');
});

test('keeps a subordinate GID without a name on its node', () => {
  const ranges = [{ owner: 'mallory', first: 500_000, count: 65_536 }];
  const reasonFor = (gid: number, groups: number[]): string | undefined =>
    subordinateGroupReason({ uid: ATTACKER, gid, groups }, ranges)?.code;
  expect([reasonFor(500_001, []), reasonFor(100, [565_535]), reasonFor(100, [565_536])]).toEqual([
    'subordinate-gid',
    'subordinate-gid',
    undefined,
  ]);
});

test.each([
  ['krg-criu-worker', ['--', '/bin/true']],
  [
    'krg-restart',
    restartArguments({
      pid: 4194300,
      criu: { isRoot: false, images: '/nonexistent/images' },
      criuRequest: Buffer.of(0),
      command: ['/bin/true'],
    }),
  ],
])('%s does not take a missing user for root', (program, args) => {
  const path = join(__dirname, '../../native/build', program);
  expect(spawnSync(path, args).status).toBe(2);
});
