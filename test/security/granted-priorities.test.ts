// Tests that the processes that krg starts for a user do not make a granted priority inheritable. rtkit raises a
// priority only together with SCHED_RESET_ON_FORK, which /proc does not show.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { readPrivilegedScheduling } from '../../agent/platform/criu/thread-scheduling';
import { readStat, RESET_ON_FORK } from '../../agent/platform/linux/proc/proc';
import { loadSchedulingPolicy } from '../../agent/platform/linux/proc/process-snapshot';
import { childResources } from '../../agent/platform/native/program-credentials';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

// Prints the nice values of the task and of its child.
const TASK = `import { execSync } from 'node:child_process';
  export default { init: () => 0, run: () => String(execSync('echo $(ps -o nice= $PPID) $(nice)')).trim() };`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
  await lab.output('n1', ['sh', '-c', 'cat >/run/priority-task.mjs'], { stdin: TASK });
});

function runWithNice(flags: readonly string[], command: readonly string[]): Promise<string> {
  const raise = `exec chrt ${flags.join(' ')} -o 0 nice -n $((-5 - $(nice))) "$@"`;
  return lab.output('n1', ['sh', '-c', raise, 'sh', ...setprivFor(ATTACKER), ...command], { cwd: '/' });
}

test.each([
  ['with', ['--reset-on-fork'], { program: '-5 0', task: '0 0' }],
  ['without', [], { program: '-5 -5', task: '-5 -5' }],
])('passes a priority on as the kernel does %s SCHED_RESET_ON_FORK', async (_name, flags, expected) => {
  const report = 'echo $(cut -d" " -f19 /proc/$$/stat) $(nice)';
  expect({
    program: await runWithNice(flags, ['krgrun', '--node', 'n2', 'sh', '-c', report]),
    task: await runWithNice(flags, ['krgrun', '--node', 'n2', '--task', '/run/priority-task.mjs']),
  }).toEqual(expected);
});

test('gives a task the normal policy if the real-time caller has SCHED_RESET_ON_FORK', () => {
  const [roundRobin, resetOnFork] = [2, 0x4000_0000];
  const caller = { limits: [], nice: 5, policy: roundRobin | resetOnFork, priority: 20, oomScoreAdj: 0 };
  expect(childResources(caller)).toEqual({ ...caller, nice: 0, policy: 0, priority: 0 });
});

// A user's CRIU writes the images, and could omit the flag.
test("reads a dumped thread's SCHED_RESET_ON_FORK from the kernel", async () => {
  loadSchedulingPolicy(join(__dirname, '../../native/build'));
  const command = [...setprivFor(ATTACKER), 'sh', '-c', 'echo; read _'];
  const child = spawn('chrt', ['--reset-on-fork', '--other', '0', 'nice', '-n', '-39', ...command], {
    cwd: '/',
  });
  await once(child.stdout, 'data');
  const outerPid = child.pid ?? 0;
  const processes = [{ outerPid, stat: { startTicks: readStat(outerPid)?.startTicks ?? 0 } }];
  const threads = readPrivilegedScheduling({ processes, user: { uid: ATTACKER } }, false);
  child.kill();
  expect(threads).toMatchObject([{ policy: RESET_ON_FORK }]);
});
