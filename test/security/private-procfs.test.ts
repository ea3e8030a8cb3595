// On Linux 6.1, a user's lease on a file of the user's process in /proc blocks whoever opens that file for 45 s.
// Newer kernels may refuse such a lease, so this test uses inotify to show that the agent opens none of these inodes.
import { asUser, ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab } from '../helpers/lab';

// Prints the PID. After a line of input, opens `limits` as a control, and prints the names of the opened files.
const WATCH_OWN_FILES = `
import ctypes, os, struct, sys
libc = ctypes.CDLL(None); events = libc.inotify_init()
libc.inotify_add_watch(events, b"/proc/self", 0x20) # IN_OPEN
print(os.getpid(), flush=True); input()
open("/proc/self/limits")
data = os.read(events, 1 << 20)
while data:
    end = 16 + struct.unpack_from("I", data, 12)[0]
    print(data[16:end].rstrip(bytes(1)).decode()); data = data[end:]`;

test("lists a process without opening the process's files in the shared /proc", async () => {
  const lab = await startLab();
  const watcher = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', WATCH_OWN_FILES]);
  const [, pid = ''] = await watcher.waitForOutput(/^(\d+)\n/);
  const listing = await asUser(lab, 'n2', `krgps -o pid=,user=,stat=,cgroup= -p ${pid}`);
  expect(listing.stdout).toContain(pid);
  watcher.stdin.end('\n');
  // A helper with a deadline opens the other files.
  expect((await watcher.result()).stdout.replaceAll(/^(cmdline|environ|io|wchan)\n/gm, '')).toBe(
    `${pid}\nlimits\n`,
  );
});
