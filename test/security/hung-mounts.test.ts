// Security test for the mounts that the agent skips after a timeout. A user who makes a listing of open files
// hang must not have an innocent mount skipped, nor any mount or query for other users. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { channelsAfterRestore } from '../../agent/migration/target/restored-guest';
import { identifyProcesses } from '../../agent/platform/linux/proc/process-ref';
import { UserFiles } from '../../agent/platform/native/user-files';
import { ATTACKER } from '../helpers/attacker';
import { compileFixture, scratchDirectory } from '../helpers/migration';

// Prints the PIDs of a file server that answers one stat(2), and of three processes with open files.
const PROGRAM = `import os, subprocess, sys
server = subprocess.Popen([sys.argv[1], sys.argv[2], 'once'], stdout=subprocess.PIPE); server.stdout.readline()
far, null = sys.argv[2], '/dev/null'
def hold(uid, *paths):
    fds = [os.open(path, os.O_PATH) for path in paths]
    return subprocess.Popen(['sleep', '600'], user=uid, pass_fds=fds, stderr=subprocess.STDOUT)
children = [server, hold(${ATTACKER}, far, null, far), hold(${ATTACKER}, null), hold(${ATTACKER + 1}, far)]
print(' '.join(str(child.pid) for child in children), flush=True); sys.stdin.read()
for child in children: child.kill()`;

/** Runs PROGRAM, and passes the PIDs that it prints to `check`. */
async function withHungMount(check: (files: UserFiles, pids: number[]) => Promise<void>): Promise<void> {
  const scratch = scratchDirectory();
  const files = new UserFiles(join(__dirname, '../../native/build'));
  const mountPoint = join(scratch.path, 'far');
  writeFileSync(mountPoint, '');
  const args = ['--mount', 'python3', '-c', PROGRAM, compileFixture('silent-fs', scratch.path), mountPoint];
  const parent = spawn('unshare', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  try {
    const pids = String(await once(parent.stdout, 'data')).split(' ');
    await check(files, pids.map(Number));
  } finally {
    parent.stdin.end();
    await once(parent, 'exit');
    files.close();
    scratch.remove();
  }
}

test('skips only the mount that has hung, and only for the user whose process had it open', () =>
  withHungMount(async (files, [server, attacker, sameUser, otherUser]) => {
    const outcomeOf = async (pid = 0): Promise<string | undefined> => {
      const found = await files.descriptors(identifyProcesses([pid]).map((ref) => ({ ...ref, uid: 0 })));
      return 'reason' in found ? found.reason.code : 'listed';
    };
    expect(await outcomeOf(attacker)).toBe('file-system-timeout');
    process.kill(server ?? Number.NaN, 'SIGCONT');
    expect([await outcomeOf(sameUser), await outcomeOf(otherUser)]).toEqual(['listed', 'listed']);
  }));

test("identifies a restored process's channels without waiting for its other open files", () =>
  withHungMount(async (files, [, pid = 0]) => {
    const tree = { description: { channels: [{ kind: 'sock', pid, fd: 0 }] } };
    const restored = new Map(identifyProcesses([pid]).map((ref) => [pid, { ...ref, uid: ATTACKER }]));
    expect(await channelsAfterRestore({ files }, tree as never, restored)).toMatchObject([
      { key: `unix[${statSync(`/proc/${pid}/fd/0`).ino}]` },
    ]);
  }));

// Prints the PIDs of a process that has a file open whose server ignores FLUSH, and of another user's process.
const FLUSH_PROGRAM = `import subprocess, sys
server = subprocess.Popen([sys.argv[1], sys.argv[2], 'flush'], stdout=subprocess.PIPE); server.stdout.readline()
HOLD = '''import os, sys
os.set_inheritable(os.open(sys.argv[1], os.O_RDONLY), True); os.setgid(${ATTACKER}); os.setuid(${ATTACKER})
os.execlp('sh', 'sh', '-c', 'echo; read line')'''
holder = subprocess.Popen([sys.executable, '-c', HOLD, sys.argv[2]], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
holder.stdout.readline()
other = subprocess.Popen(['sleep', '600'], user=${ATTACKER + 1})
print(f'{holder.pid} {other.pid}', flush=True); sys.stdin.read() # both PIDs in one write
for child in (server, holder, other): child.kill(); child.wait()`;

test("serves other users while one user's file system keeps the helpers from exiting", async () => {
  const scratch = scratchDirectory();
  const files = new UserFiles(join(__dirname, '../../native/build'));
  const mountPoint = join(scratch.path, 'far');
  writeFileSync(mountPoint, '');
  const args = [
    '--mount',
    'python3',
    '-c',
    FLUSH_PROGRAM,
    compileFixture('silent-fs', scratch.path),
    mountPoint,
  ];
  const parent = spawn('unshare', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const list = (pid = 0, uid = ATTACKER): Promise<unknown> =>
    files.descriptors(identifyProcesses([pid]).map((ref) => ({ ...ref, uid })));
  try {
    const [attacker, other] = String(await once(parent.stdout, 'data'))
      .split(' ')
      .map(Number);
    await Promise.all(Array.from({ length: 16 }, () => list(attacker)));
    // Another user's preflight lists this process too, and skips a process for which it gets a reason.
    expect(await list(attacker)).toMatchObject({ reason: { code: 'file-system-timeout' } });
    expect(await list(other, ATTACKER + 1)).toHaveProperty('open');
    expect(await files.follow(['/'])).toMatchObject([{ path: '/' }]);
  } finally {
    parent.stdin.end();
    await once(parent, 'exit');
    files.close();
    scratch.remove();
  }
});
