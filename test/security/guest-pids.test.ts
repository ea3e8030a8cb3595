// Tests that krg does not confuse a guest with another process that has the same PID.
import { ATTACKER, setprivFor, startAsUser } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import { callAgent } from '../helpers/node-client';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
}, 180_000);
afterAll(() => lab.stop());

// Tests that a guest gains nothing from having the PID of another user's local process. The two are in different
// PID namespaces, and a user's CRIU can choose any PID that is free among the guests.
describe('a guest with the PID of a local process', () => {
  const CREATE_WITH_PID = `import ctypes, os, sys
pid = ctypes.c_int(int(sys.argv[1]))
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, 17, 0, 0, 0, ctypes.addressof(pid), 1)
if ctypes.CDLL(None).syscall(435, arguments, 80): os.wait() # clone3
else: os.setuid(${ATTACKER}); print("ready", flush=True); sys.stdin.read()`;
  const FAILPOINT = '/run/krg/failpoints/home-dumped';

  const shell = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script]);

  async function startGuestWithPid(pid: string): Promise<TestProcess> {
    const init = await shell("grep -Pls '^NSpid:\\t\\d+\\t1$' /proc/[0-9]*/status | cut -d/ -f3");
    const guest = lab.spawn('n1', ['nsenter', '-t', init, '-p', 'python3', '-c', CREATE_WITH_PID, pid]);
    await guest.waitForOutput(/ready/);
    await shell('krgps ax'); // refreshes the process table
    return guest;
  }

  test.each(['before', 'during'])(
    "root's process keeps its streams if a guest takes its PID %s a migration",
    async (time) => {
      const run = lab.spawn('n1', ['sh', '-c', 'echo $$; read -r line; echo "$line"'], { cwd: '/' });
      const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
      let guest = time === 'before' ? await startGuestWithPid(pid) : undefined;
      if (guest === undefined) await shell(`printf pause >${FAILPOINT}`);
      const migration = lab.exec('n1', ['migrate', pid, 'n2']);
      try {
        if (guest === undefined) {
          await shell(`until [ -e ${FAILPOINT}.reached ]; do sleep 0.05; done`);
          guest = await startGuestWithPid(pid);
          await shell(`rm -f ${FAILPOINT} ${FAILPOINT}.reached`);
        }
        expect((await migration).stderr).toBe('');
        run.stdin.end('input\n');
        await run.waitForOutput(/input/);
      } finally {
        guest?.stdin.end();
        await guest?.result();
      }
    },
  );

  test("a guest that executes a file with CRIU's name still ends with its deputy", async () => {
    const run = startAsUser(
      lab,
      'n1',
      'cd $(mktemp -d); cp /bin/sleep criu; exec krgrun --node n2 sh -c "echo $$; exec ./criu 601"',
    );
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    const findGuest = async (): Promise<string> =>
      (await lab.exec('n2', ['pgrep', '-fx', './criu 601'])).stdout;
    await eventually(findGuest, (found) => found !== '');
    await shell(`kill -9 ${pid}`);
    await eventually(findGuest, (found) => found === '');
  });
});

// Tests the guests whose root process has exited while a child still runs. The node keeps such a guest under the
// root's PID, which is free again, and must not take a later holder of that PID for the guest. The same applies to
// a task whose krgrun has exited.
describe('a later holder of the PID of an ended guest', () => {
  // Runs a command with the given PID, and exits with the command's status.
  const RUN_WITH_PID = `import ctypes, os, sys
pid = ctypes.c_int(int(sys.argv[1]))
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, 17, 0, 0, 0, ctypes.addressof(pid), 1)
if ctypes.CDLL(None).syscall(435, arguments, 80): sys.exit(os.waitstatus_to_exitcode(os.wait()[1])) # clone3
os.execvp(sys.argv[2], sys.argv[2:])`;

  const withPid = (pid: string, ...command: string[]): string[] => [
    'python3',
    '-c',
    RUN_WITH_PID,
    pid,
    ...command,
  ];
  const countSleepers = async (seconds: number): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-cfx', `sleep ${seconds}`])).stdout.trim();

  /** Runs root's script on n2, which leaves `sleep SECONDS` behind. Returns after the script's PID has become free. */
  async function leaveChild(
    seconds: number,
    redirections: string,
  ): Promise<{ pid: string; run: TestProcess }> {
    const script = `echo $$; sleep ${seconds} ${redirections} &`;
    const run = lab.spawn('n1', ['sh', '-c', `(krgrun --node n2 sh -c '${script}'; echo ended) | cat`], {
      cwd: '/',
    });
    const [, pid = ''] = await run.waitForOutput(/^(\d+)\nended$/m);
    await eventually(
      () => countSleepers(seconds),
      (count) => count === '1',
    );
    return { pid, run };
  }

  test("refuses a launch under the PID of another user's ended guest, whose child keeps running", async () => {
    const { pid } = await leaveChild(601, '</dev/null >/dev/null 2>&1');
    const launch = withPid(pid, ...setprivFor(ATTACKER), 'krgrun', '--node', 'n2', 'echo', 'ran');
    const { code, stderr } = await eventually(
      () => lab.exec('n1', launch, { cwd: '/', stdin: '' }),
      (result) => !result.stderr.includes('[launch-pid-in-use]'), // the home node's record ends a moment later
    );
    expect([code, stderr]).toEqual([1, expect.stringMatching(refusalText('pid-held-by-survivors', pid))]);
    expect(await countSleepers(601)).toBe('1');
  });

  test('gives successive trees with the same PID different generations', async () => {
    const pid = (await lab.output('n1', ['sh', '-c', 'echo $$'])).trim();
    const launch = withPid(pid, 'krgrun', '--node', 'n2', 'grep', '-o', 'guests/[^/]*', '/proc/self/cgroup');
    const cgroupOfNextTree = async (): Promise<string> => {
      const { stdout } = await eventually(
        () => lab.exec('n1', launch, { cwd: '/', stdin: '' }),
        ({ code }) => code === 0, // the previous tree's records end a moment later
      );
      return stdout;
    };
    const first = await cgroupOfNextTree();
    expect(first).toContain(`guests/${pid}.`);
    expect(await cgroupOfNextTree()).not.toBe(first);
  });

  test("does not offer a node as a destination while an ended guest's child holds the PID there", async () => {
    const { pid } = await leaveChild(604, '</dev/null >/dev/null 2>&1');
    await eventually(
      () => lab.exec('n1', ['test', '-e', `/run/krg/state/homes/${pid}.json`]),
      ({ code }) => code === 1,
    );
    const holder = lab.spawn('n1', withPid(pid, 'sh', '-c', 'echo ready; read -r _'), { cwd: '/' });
    try {
      await holder.waitForOutput(/ready/);
      const message = expect.stringMatching(refusalText('pid-held-by-survivors', pid)) as string;
      expect(await callAgent(lab, 'n1', (agent) => agent.destinations(Number(pid)))).toEqual({
        ok: true,
        value: {
          cantmove: '',
          nodes: [
            { node: 2, message },
            { node: 3, message: '' },
          ],
        },
      });
    } finally {
      holder.stdin.end();
      await holder.result();
    }
  });

  test("does not freeze root's ended guest for another user's process with its PID", async () => {
    const { pid, run } = await leaveChild(602, ''); // the child's open stdout keeps the home node's record
    const init = await lab.output('n2', [
      'sh',
      '-c',
      "grep -Pls '^NSpid:\\t\\d+\\t1$' /proc/[0-9]*/status | cut -d/ -f3",
    ]);
    const program = [...setprivFor(ATTACKER), 'sh', '-c', 'echo ready; exec sleep 603 <&- >&- 2>&-'];
    const impostor = lab.spawn('n2', ['nsenter', '-t', init, '-p', '-m', ...withPid(pid, ...program)], {
      cwd: '/',
    });
    try {
      await impostor.waitForOutput(/ready/);
      await eventually(
        () => countSleepers(603),
        (count) => count === '1',
      );
      const { stderr } = await lab.exec('n1', [...setprivFor(ATTACKER), 'checkpoint', pid], { cwd: '/' });
      expect(stderr).toMatch(/\[(stale-generation|not-tree-root)\]/);
    } finally {
      await lab.exec('n2', ['pkill', '-fx', 'sleep 60[23]']);
      await Promise.all([impostor.result(), run.result()]);
    }
  });

  test('does not take a later holder of its PID for a task whose connection has outlived krgrun', async () => {
    const task = `import { defineTask } from 'krg/task';
    const run = () => { console.log('running'); return new Promise((resolve) => setTimeout(resolve, 600_000)); };
    export default defineTask({ init: () => 0, run });`;
    await lab.output('n1', ['sh', '-c', 'mkdir /srv/task; cat >/srv/task/wait.js'], { stdin: task });
    const krgrun = lab.spawn(
      'n1',
      ['sh', '-c', 'echo $$; cd /srv/task; exec krgrun --node n2 --task wait.js'],
      {
        cwd: '/',
      },
    );
    const [, pid = ''] = await krgrun.waitForOutput(/^(\d+)\nrunning$/m);
    const keepSockets = `import ctypes, os, sys
for fd in range(3, 64): ctypes.CDLL(None).syscall(438, os.pidfd_open(${pid}), fd, 0) # pidfd_getfd
os.kill(${pid}, 9); sys.stdin.read()`;
    const thief = lab.spawn('n1', ['python3', '-c', keepSockets]);
    try {
      await eventually(
        () => lab.exec('n1', ['test', '-e', `/proc/${pid}`]),
        ({ code }) => code === 1,
      );
      const listing = withPid(pid, 'sh', '-c', 'krgps -o args= -p $$; true');
      expect(await lab.output('n1', listing)).toMatch(/^sh -c krgps/);
    } finally {
      thief.stdin.end();
      await thief.result();
      await krgrun.result();
      await lab.output('n1', ['rm', '-r', '/srv/task']);
    }
  });
});
