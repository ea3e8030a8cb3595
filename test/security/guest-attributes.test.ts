// Tests that krg-procctl changes the attributes of a guest only while the guest belongs to its user. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { readAttributes } from '../../agent/migration/trees/process-attributes';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { ATTACKER } from '../helpers/attacker';

const HELPER = join(__dirname, '../../native/build/krg-procctl');
const CHANGES = ['nice:19', 'policy:3:0', 'oom:900', 'limit:7:50:50'];

let guest: ChildProcess;
afterEach(() => void guest.kill());

async function startGuest(uid: number): Promise<number> {
  guest = spawn('cat', { uid, gid: uid, cwd: '/' });
  await new Promise((resolve) => (guest.stdout?.once('data', resolve), guest.stdin?.write('started')));
  return guest.pid ?? 0;
}

function argumentsOf(pid: number, changes: readonly string[]): string[] {
  return ['set', `${ATTACKER}`, `${pid}@${readStat(pid)?.startTicks}/${ATTACKER}`, ...changes];
}

// Returns one line with an errno for each change.
function change(pid: number, ...changes: string[]): string {
  return execFileSync(HELPER, argumentsOf(pid, changes), { encoding: 'utf8' });
}

test.each([
  ['changes a guest of the user', ATTACKER, true],
  ['does not change a guest that has become another user', ATTACKER + 1, false],
  ['does not change a guest that has become root', 0, false],
])('%s', async (_name, uid, isChanged) => {
  const pid = await startGuest(uid);
  const before = readAttributes(pid);
  change(pid, ...CHANGES);
  const changed = {
    nice: 19,
    policy: 3,
    priority: 0,
    oomScoreAdj: 900,
    limits: before?.limits.map((limit, resource) => (resource === 7 ? [50, 50] : limit)),
  };
  expect(readAttributes(pid)).toEqual(isChanged ? changed : before);
});

test.each([
  ['policy:2:1', true],
  ['nice:-15', true],
  ['policy:3:0', false],
  ['nice:19', false],
])('after the change %s, SCHED_RESET_ON_FORK is %s', async (argument, isReset) => {
  const pid = await startGuest(ATTACKER);
  expect(change(pid, 'limit:13:0:0', 'limit:14:0:0', argument)).toBe('0\n0\n0\n'); // RLIMIT_NICE, RLIMIT_RTPRIO
  expect(execFileSync('chrt', ['-p', String(pid)]).includes('SCHED_RESET_ON_FORK')).toBe(isReset);
});

// An execve in another thread gives the PID to a thread without the flag, so no call may rely on an earlier one.
test.each([
  ['policy:2:1', /^sched_setscheduler\(\d+, (0x40000002|SCHED_RR\|SCHED_RESET_ON_FORK)/, { policy: 2 }],
  ['nice:-15', /^sched_setattr\(.*RESET_ON_FORK.*sched_nice=-15/, { nice: -15, policy: 3 }],
])('makes the change %s in the call that sets the flag', async (argument, firstCall, attributes) => {
  const pid = await startGuest(ATTACKER);
  change(pid, 'limit:13:0:0', 'limit:14:0:0', 'policy:3:0');
  const trace = ['--successful-only', '--trace=setpriority,sched_setscheduler,sched_setattr'];
  const { stderr } = spawnSync('strace', [...trace, HELPER, ...argumentsOf(pid, [argument])]);
  expect(stderr.toString()).toMatch(firstCall);
  expect(readAttributes(pid)).toMatchObject(attributes);
});

test("accepts a hard limit below the guest's own soft limit", async () => {
  const pid = await startGuest(ATTACKER);
  expect(change(pid, 'limit:7:keep:50')).toBe('0\n');
  expect(readAttributes(pid)?.limits[7]).toEqual([50, 50]);
});
