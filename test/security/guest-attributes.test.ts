// Tests that krg-procctl changes the attributes of a guest only while the guest belongs to its user. Needs no lab.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { readAttributes } from '../../agent/migration/trees/process-attributes';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { ATTACKER } from '../helpers/attacker';

const HELPER = join(__dirname, '../../native/build/krg-procctl');
const CHANGES = ['nice:19', 'policy:3:0', 'oom:900', 'limit:7:50:50'];

let guest: ChildProcess;
afterEach(() => void guest.kill());

test.each([
  ['changes a guest of the user', ATTACKER, true],
  ['does not change a guest that has become another user', ATTACKER + 1, false],
  ['does not change a guest that has become root', 0, false],
])('%s', async (_name, uid, isChanged) => {
  guest = spawn('cat', { uid, gid: uid, cwd: '/' });
  await new Promise((resolve) => (guest.stdout?.once('data', resolve), guest.stdin?.write('started')));
  const pid = guest.pid ?? 0;
  const before = readAttributes(pid);
  execFileSync(HELPER, ['set', `${ATTACKER}`, `${pid}@${readStat(pid)?.startTicks}/${ATTACKER}`, ...CHANGES]);
  const changed = {
    nice: 19,
    policy: 3,
    priority: 0,
    oomScoreAdj: 900,
    limits: before?.limits.map((limit, resource) => (resource === 7 ? [50, 50] : limit)),
  };
  expect(readAttributes(pid)).toEqual(isChanged ? changed : before);
});
