// Tests the check of callers in an agent that has a seccomp filter of its own, as from a hardened systemd unit.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

const CONFINE = join(__dirname, '../fixtures/confine.py');
const CALLER_CHECK = join(__dirname, '../../dist/agent/migration/trees/caller-check');
const FILTERED = ['python3', CONFINE, 'privileged-seccomp'];
const AGENT = `const check = new (require('${CALLER_CHECK}').CallerCheck)({
  config: {}, guests: { ofCgroup() {} }, guestNamespace: {},
  cgroups: { nameOf() {}, pathOf() {}, recordAt: () => '' },
  files: { labels: { probe: async () => [] } },
  nativeDirectory: '${join(__dirname, '../../native/build')}',
});`;

function runAgent(prefix: readonly string[], script: string, ...args: string[]): string {
  const { stdout, stderr } = spawnSync('env', [...prefix, process.execPath, '-e', script, ...args], {
    encoding: 'utf8',
  });
  return stdout + stderr;
}

test("does not take a caller's filter for the agent's because the numbers of filters are equal", () => {
  // The process checks itself, and so has exactly as many filters as the agent.
  const script = `${AGENT} check.mayBeConfined(process.pid, 0, 'control').then(console.log);`;
  expect(runAgent([], script)).toBe('false\n');
  expect(runAgent(FILTERED, script)).toBe('true\n');
});

test("does not trust the probe for Landlock if the caller's filter cannot be suspended", () => {
  // The caller is in a Landlock domain, and its filter makes get_robust_list(2) fail with EFAULT.
  const caller = `
import ctypes, struct, sys
libc = ctypes.CDLL(None)
libc.prctl(38, 1, 0, 0, 0) # PR_SET_NO_NEW_PRIVS
assert libc.syscall(446, libc.syscall(444, struct.pack("Q", 1 << 12), 8, 0), 0) == 0
program = [(0x20, 0, 0, 0), (0x15, 0, 1, 274), (6, 0, 0, 0x5000E), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))
assert libc.prctl(22, 2, struct.pack("HP", len(program), ctypes.addressof(code)), 0, 0) == 0
print(flush=True)
sys.stdin.read()`;
  const script = `${AGENT}
    const fs = require('fs');
    const { pid, stdin, stdout } = require('child_process').spawn('/usr/bin/python3', ['-c', process.argv[1]]);
    stdout.once('data', async () => {
      const startTicks = Number(fs.readFileSync('/proc/' + pid + '/stat', 'utf8').split(' ')[21]);
      const peer = { pid, uid: 0, startTicks, procInode: fs.statSync('/proc/' + pid).ino };
      console.log((await check.whyConfined(peer, 'inspect'))?.message);
      stdin.end();
    });`;
  expect(runAgent([], script, caller)).toContain('a Landlock domain');
  expect(runAgent(FILTERED, script, caller)).toContain('a seccomp filter');
});
