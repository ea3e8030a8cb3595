// Tests that every process of krg-homefs and krg-netproxy has a system call allowlist.
import { injectSyscall } from '../helpers/inject-syscall';
import { ProxiedNetwork, UID } from '../helpers/netproxy';
import { Sandbox } from '../helpers/sandbox';

test('denies an unlisted system call in every process of krg-homefs and krg-netproxy', async () => {
  const [sandbox, network] = [await Sandbox.open({ uid: UID }), await ProxiedNetwork.open()];
  try {
    const ends = [sandbox.home, sandbox.remote, network.home, network.remote];
    const results = ends.map((end) => end.pids().map((pid) => injectSyscall(pid, 'uname', 0)));
    expect(results).toEqual([3, 4, 1, 3].map((count) => Array<string>(count).fill('ENOSYS')));
  } finally {
    await Promise.all([sandbox.close(), network.close()]);
  }
});
