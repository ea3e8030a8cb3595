// Tests that the agent does not wait for a file lease that a user holds on a file of a cgroup. A blocking open would
// end only after 45 s, when the kernel removes the lease, so each test checks that the lease still exists.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';

// Leases the files named in argv, and prints after a line of input how many leases remain.
const LEASE = `
import fcntl, os, signal, sys
signal.signal(signal.SIGIO, signal.SIG_IGN)
for path in sys.argv[1:]: fcntl.fcntl(os.open(path, os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_WRLCK)
print("leased", flush=True); sys.stdin.read()
def is_leased(path):
    try: os.open(path, os.O_WRONLY | os.O_NONBLOCK)
    except OSError as error: return isinstance(error, BlockingIOError)
print(sum(bool(is_leased(path)) for path in sys.argv[1:]))`;

const PROBE = `
import fcntl, os, subprocess
mount = subprocess.check_output(["findmnt", "-nt", "cgroup2", "-o", "TARGET"]).split()[-1]
fcntl.fcntl(os.open(mount + b"/cgroup.controllers", os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_RDLCK)`;
const refusesLeases = spawnSync('python3', ['-c', PROBE], { encoding: 'utf8' }).stderr.includes(
  'Invalid argument',
);
if (refusesLeases) console.warn('krg-skip-ok: this kernel grants no leases on the files of cgroups');
const testWithLeases = refusesLeases ? test['skip'] : test;

let lab: Lab;
let mount: string;

const shell = (line: string): Promise<string> => lab.output('n1', ['sh', '-ec', line], { cwd: '/' });

async function expectLeasesToOutlast(
  paths: readonly string[],
  action: () => Promise<unknown>,
): Promise<void> {
  const holder = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', LEASE, ...paths]);
  await holder.waitForOutput(/^leased\n/);
  await action();
  holder.stdin.end();
  expect((await holder.result()).stdout).toBe(`leased\n${paths.length}\n`);
}

beforeAll(async () => {
  lab = await startLab();
  mount = await shell('findmnt -nt cgroup2 -o TARGET | tail -1');
});

testWithLeases('checkpoints a process without waiting for the files of a delegated cgroup', async () => {
  const cgroup = `${mount}/delegated`;
  await shell(`mkdir ${cgroup}; chown -R ${ATTACKER} ${cgroup}`);
  const line = `echo $$ >${cgroup}/cgroup.procs; exec "$@" sh -c 'echo $$; exec sleep 600'`;
  const sleeper = lab.spawn('n1', ['sh', '-ec', line, 'sh', ...setprivFor(ATTACKER)], {
    cwd: '/',
    stdin: '',
  });
  const [, pid = ''] = await sleeper.waitForOutput(/^(\d+)\n/);
  await expectLeasesToOutlast([`${cgroup}/cgroup.type`, `${cgroup}/cgroup.freeze`], () =>
    lab.output('n1', ['checkpoint', pid]),
  );
  await shell(`kill ${pid}`);
});

testWithLeases('does not wait for the delegated freezer of a dump', async () => {
  const cgroup = `${mount}/freezer`;
  const call = (statement: string): Promise<string> => {
    const module = join(__dirname, '../../dist/agent/platform/linux/cgroups');
    return lab.output('n1', [process.execPath, '-e', `require('${module}').Cgroups.${statement}`]);
  };
  await shell(`mkdir ${cgroup}`);
  await call(`delegateFreezer('${cgroup}', ${ATTACKER})`);
  await expectLeasesToOutlast([`${cgroup}/cgroup.freeze`], () => call(`thaw('${cgroup}')`));
});
