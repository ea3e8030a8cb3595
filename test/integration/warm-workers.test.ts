// Tests the effect of the preloaded library krg-skip.so on a CRIU that dumps a process.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually } from '../helpers/eventually';

const LD_PRELOAD = join(__dirname, '../../native/build/krg-skip.so');

test('does not stop a process again that has received SIGCONT in the meantime', async () => {
  // A blocked SIGCONT stays pending, just like a SIGCONT for a process that CRIU traces.
  const program = spawn('perl', [
    '-MPOSIX',
    '-e',
    '$| = 1; sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGCONT)); print "ready"; sleep 60',
  ]);
  const pid = program.pid ?? 0;
  const stop = (): void =>
    void execFileSync('/bin/sh', ['-c', `kill -STOP ${pid}`], { env: { ...process.env, LD_PRELOAD } });
  // A signal wakes the process immediately, so a process that is no longer runnable has handled the signal.
  const state = (): Promise<string | undefined> =>
    eventually(
      () => Promise.resolve(readStat(pid)?.state),
      (letter) => letter !== 'R' && letter !== 'D',
    );
  try {
    await once(program.stdout, 'data');
    stop();
    expect(await state()).toBe('T');
    program.kill('SIGCONT');
    stop();
    expect(await state()).toBe('S');
  } finally {
    program.kill('SIGKILL');
  }
});

test.each([
  ['krg[no-tcp-sockets]', 'False'],
  ['another key', 'True'],
])('lists TCP sockets only if the dump request permits: %s', (request, isListed) => {
  // Receives the request and queries the kernel as CRIU does. The first reply is NLMSG_DONE if no socket is listed.
  const criu = `
import socket, struct, sys
listener = socket.create_server(("127.0.0.1", 0))
agent, criu = socket.socketpair()
agent.send(sys.argv[1].encode()); criu.recv(100)
diag = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 4) # NETLINK_SOCK_DIAG
query = struct.pack("IHHIIBBxxI48x", 72, 20, 0x301, 0, 0, socket.AF_INET, socket.IPPROTO_TCP, 0xffffffff)
diag.sendmsg([query], [], 0, (0, 0))
print(struct.unpack_from("4xH", diag.recv(1 << 16))[0] == 20, end="") # SOCK_DIAG_BY_FAMILY`;
  const env = { ...process.env, LD_PRELOAD };
  expect(execFileSync('/usr/bin/python3', ['-c', criu, request], { env, encoding: 'utf8' })).toBe(isListed);
});
