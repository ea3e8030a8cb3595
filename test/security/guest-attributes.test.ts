// Tests that krg-procctl changes the attributes of a guest only while the guest belongs to its user. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { readAttributes } from '../../agent/migration/trees/process-attributes';
import { readStat } from '../../agent/platform/linux/proc/proc';
import type { AttributeChange } from '../../agent/platform/wire/control';
import { decodeReplies, encodeRequest } from '../../agent/platform/linux/helper-calls';
import { ATTACKER } from '../helpers/attacker';

const HELPER = join(__dirname, '../../native/build/krg-procctl');
const BATCH = { policy: { policy: 3, priority: 0 } };
const REAL_TIME = { policy: { policy: 2, priority: 1 } };
const CHANGES = [{ nice: 19 }, BATCH, { oomScoreAdj: 900 }, { limit: { resource: 7, soft: 50, hard: 50 } }];
// RLIMIT_NICE and RLIMIT_RTPRIO
const NO_PRIORITIES = [13, 14].map((resource) => ({ limit: { resource, soft: 0, hard: 0 } }));

let guest: ChildProcess;
afterEach(() => void guest.kill());

async function startGuest(uid: number): Promise<number> {
  guest = spawn('cat', { uid, gid: uid, cwd: '/' });
  await new Promise((resolve) => (guest.stdout?.once('data', resolve), guest.stdin?.write('started')));
  return guest.pid ?? 0;
}

function requestOf(outerPid: number, changes: readonly AttributeChange[]): Buffer {
  const process = { outerPid, startTicks: readStat(outerPid)?.startTicks ?? 0, uid: ATTACKER };
  return encodeRequest('AttributeRequest', { process, gid: ATTACKER, changes });
}

// Returns the errno of each change.
function change(pid: number, ...changes: AttributeChange[]): number[] | undefined {
  const [reply] = decodeReplies(
    'TargetResults',
    execFileSync(HELPER, ['set'], { input: requestOf(pid, changes) }),
  );
  return reply?.results.map(({ error }) => error);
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
  [REAL_TIME, true],
  [{ nice: -15 }, true],
  [BATCH, false],
  [{ nice: 19 }, false],
])('after the change %j, SCHED_RESET_ON_FORK is %s', async (argument, isReset) => {
  const pid = await startGuest(ATTACKER);
  expect(change(pid, ...NO_PRIORITIES, argument)).toEqual([0, 0, 0]);
  expect(execFileSync('chrt', ['-p', String(pid)]).includes('SCHED_RESET_ON_FORK')).toBe(isReset);
});

// An execve in another thread gives the PID to a thread without the flag, so no call may rely on an earlier one.
test.each([
  [REAL_TIME, /^sched_setscheduler\(\d+, (0x40000002|SCHED_RR\|SCHED_RESET_ON_FORK)/, { policy: 2 }],
  [{ nice: -15 }, /^sched_setattr\(.*RESET_ON_FORK.*sched_nice=-15/, { nice: -15, policy: 3 }],
])('makes the change %j in the call that sets the flag', async (argument, firstCall, attributes) => {
  const pid = await startGuest(ATTACKER);
  change(pid, ...NO_PRIORITIES, BATCH);
  const trace = ['--successful-only', '--trace=setpriority,sched_setscheduler,sched_setattr'];
  const { stderr } = spawnSync('strace', [...trace, HELPER, 'set'], { input: requestOf(pid, [argument]) });
  expect(stderr.toString()).toMatch(firstCall);
  expect(readAttributes(pid)).toMatchObject(attributes);
});

test("accepts a hard limit below the guest's own soft limit", async () => {
  const pid = await startGuest(ATTACKER);
  expect(change(pid, { limit: { resource: 7, hard: 50 } })).toEqual([0]);
  expect(readAttributes(pid)?.limits[7]).toEqual([50, 50]);
});
