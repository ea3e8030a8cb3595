// The kernel resolves a link in /proc/PID/fd through every mount above the file, and a user namespace can stack tens
// of thousands of mounts on one directory. Tests that the agent stops reading such a user's links.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab } from '../helpers/lab';

const ROOT = join(__dirname, '../..');

// Each round doubles the stack. Prints the PID once 1000 descriptors lead through 16,384 mounts.
const STACK_MOUNTS = `
import ctypes, os, sys
libc = ctypes.CDLL(None)
assert libc.mount(b"none", b"/opt", b"tmpfs", 0, None) == 0
bottom = os.open("/opt", os.O_PATH)
for _ in range(14):
    copy = libc.syscall(428, bottom, b"", 0x9001) # open_tree(OPEN_TREE_CLONE | AT_RECURSIVE | AT_EMPTY_PATH)
    assert libc.syscall(429, copy, b"", -100, b"/opt", 4) == 0 # move_mount(MOVE_MOUNT_F_EMPTY_PATH)
    os.close(copy)
for _ in range(1000): os.open("/opt", os.O_PATH)
print(os.getpid(), flush=True); sys.stdin.read()`;

// Stands in for the agent. Scans the attacker repeatedly, as it would scan the attacker's forks, and then itself.
const SCAN = `const [root, pid] = process.argv.slice(1);
const entries = require(root + '/dist/agent/platform/linux/proc/exec-locked-entries');
const { readFdLinks } = require(root + '/dist/agent/platform/linux/proc/proc');
entries.loadProcReader(root + '/native/build', () => {});
entries.limitWaitsForExec();
const isStalled = (pid) => readFdLinks(pid).some(({ link }) => link.startsWith('stalled:'));
console.log(JSON.stringify({
  attacker: Array(50).fill(Number(pid)).some(isStalled),
  bystander: isStalled(process.pid),
  reported: entries.findStalledProcess(${ATTACKER}),
}));`;

test("treats a user's processes as stalled if their links are slow, and still reads other users' links", async () => {
  const lab = await startLab({ nodes: 1, agent: false });
  const attack = ['unshare', '--map-root-user', '--mount', '/usr/bin/python3', '-c', STACK_MOUNTS];
  const attacker = lab.spawn('n1', [...setprivFor(ATTACKER), ...attack], { cwd: '/' });
  const [, pid = ''] = await attacker.waitForOutput(/^(\d+)\n/);
  const result = await lab.output('n1', [process.execPath, '-e', SCAN, ROOT, pid]);
  attacker.stdin.end();
  await attacker.result();
  expect(JSON.parse(result)).toEqual({ attacker: true, bystander: false, reported: Number(pid) });
});
