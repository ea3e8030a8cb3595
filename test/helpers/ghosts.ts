// A victim and an attacker for the tests of ghosts, CRIU's term for deleted files that are still open. A restore
// recreates each ghost under a new path.
import { setprivFor } from './attacker';
import type { Lab } from './lab';
import type { TestProcess } from './running';
import { PYTHON } from './sandbox';

const WATCHER_UID = 51_077;

/**
 * The command line of a program that holds deleted files and a deleted directory, with modes that admit every user.
 * Prints `pid PID`. After a line of input, prints `unchanged` if the modes and the contents are as before.
 */
export const HOLD_GHOSTS = [
  PYTHON,
  '-uc',
  `import mmap, os, tempfile
files = [tempfile.TemporaryFile(dir=path, buffering=0) for path in ('.', '.', '/tmp', '/dev/shm')]
for file in files: file.write(b'secret')
shared = mmap.mmap(files[3].fileno(), 6)
os.mkdir('directory')
fds = [os.open('directory', 0), *(file.fileno() for file in files)]
os.rmdir('directory')
for fd in fds: os.fchmod(fd, 0o777 if fd in fds[:2] else 0o666)
state = lambda: [os.fstat(fd).st_mode for fd in fds] + [os.pread(fd, 6, 0) for fd in fds[1:]] + [shared[:]]
before = state(); print('pid', os.getpid()); input()
print('unchanged' if state() == before else state())`,
];

// O_PATH needs no permission on the file itself, and the descriptor can be reopened after a later chmod.
const WATCH = `import ctypes, json, os, re, select, stat, sys
IN_CREATE = 0x100
libc, seen, reached, watches = ctypes.CDLL(None), set(), [], {}
for directory in (b'/tmp/', b'/var/tmp/', b'/dev/shm/'):
    fd = libc.inotify_init(); libc.inotify_add_watch(fd, directory, IN_CREATE); watches[fd] = directory
print('watching')
while (fd := max(select.select([0, *watches], [], [])[0])) != 0:
    for name in re.findall(rb'krg-[0-9a-f]{16}-[^\\0]*', os.read(fd, 65536)):
        path = (watches[fd] + name).decode(); seen.add(path)
        try: file = os.fstat(os.open(path, os.O_PATH))
        except FileNotFoundError: continue
        if file.st_uid == int(sys.argv[1]) and file.st_mode != stat.S_IFDIR | 0o700: reached.append(path)
assert seen
print(json.dumps({'reached': reached, 'left': [path for path in seen if '/shm/' in path and os.path.lexists(path)]}))`;

/**
 * Makes another user on n1 open each name that a restore creates in the temporary directories.
 *
 * @returns a function that stops the attacker. The result lists the victim's paths that were not private
 *   directories (`reached`), and the paths that still exist (`left`). `left` covers only /dev/shm, because all
 *   labs share the other directories.
 */
export async function watchForGhosts(lab: Lab, victimUid: number): Promise<() => Promise<unknown>> {
  const watcher = lab.spawn('n1', [...setprivFor(WATCHER_UID), PYTHON, '-uc', WATCH, String(victimUid)], {
    cwd: '/',
  });
  await watcher.waitForOutput(/watching/);
  return async () => {
    watcher.stdin.end();
    return JSON.parse((await watcher.waitForOutput(/^\{.*\}$/m))[0]) as unknown;
  };
}

const LIST_OPEN_ANCESTORS = `import os, pathlib, sys
is_open = lambda file: file.st_mode & 0o022 or file.st_uid not in (0, os.getuid())
print('pid', os.getpid())
for line in sys.stdin:
    ancestors = pathlib.Path(os.readlink('/proc/self/exe')).parents
    print(line.strip(), [str(path) for path in ancestors if path.exists() and is_open(path.stat())])`;

/**
 * Starts a program at `path` on n1, and then replaces the file. The program echoes each line of input, followed by
 * the list of its executable's ancestors in which another user can create files.
 */
export async function startUpgradedProgram(
  lab: Lab,
  uid: number,
  path: string,
): Promise<{ running: TestProcess; pid: number }> {
  await lab.output('n1', ['install', PYTHON, path]);
  const running = lab.spawn('n1', [...setprivFor(uid), path, '-uc', LIST_OPEN_ANCESTORS], { cwd: '/' });
  const pid = Number((await running.waitForOutput(/^pid (\d+)\n/))[1]);
  await lab.output('n1', ['install', '/bin/true', path]);
  return { running, pid };
}
