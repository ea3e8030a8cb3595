// The process table identifies each new or renamed process, and a user can keep thousands of processes in that state.
// Tests that the work for one user is bounded, and that the other users do not suffer.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';

const ROOT = join(__dirname, '../..');
const BYSTANDER = 1001;
const CHILDREN = 900;
const FORK_TIMEOUT_MS = 45_000; // the forks need 1.5 s of a CPU that other tests keep busy

// Forks a chain of 17 ancestors, and then the children. All processes exit at the end of the input. The program is a
// shell, which needs half as much CPU time for that as Python.
const FORK = `
descend() {
  if [ $1 -gt 0 ]; then (descend $(($1 - 1))); exit; fi
  i=0; while [ $((i += 1)) -le ${CHILDREN} ]; do read line <&3 & done
  echo ready; read line
}
exec 3<&0; descend 17`;

// The scripts stand in for the agent.
const PRELUDE = `const linux = process.argv[1] + '/dist/agent/platform/linux', native = process.argv[1] + '/native/build';
const entries = require(linux + '/proc/exec-locked-entries');
entries.loadProcReader(native, () => {});
entries.limitWaitsForExec();
const table = new (require(linux + '/process-table').ProcessTable)(native, 1);
const countOf = (uid) => table.all().filter((process) => process.uid === uid).length;`;

const COUNT_LINK_READS = `${PRELUDE}
const read = entries.readProcLinks;
let reads = 0;
entries.readProcLinks = (...args) => (reads++, read(...args));
table.refresh();
console.log(reads / table.all().length);`;

// The simulated clock makes each identification take 2 ms.
const EXHAUST_BUDGET = `${PRELUDE}
const read = entries.readProcLinks;
let nowMs = 0;
entries.readProcLinks = (...args) => ((nowMs += 2), read(...args));
table.budget = new (require(linux + '/identification-budget').IdentificationBudget)(() => nowMs);
const refresh = () => (table.refreshChanged(), { attacker: countOf(${ATTACKER}), bystander: countOf(${BYSTANDER}) });
const [first, second] = [refresh(), refresh()];
const isStalled = [${ATTACKER}, ${BYSTANDER}].map((uid) => entries.findStalledProcess(uid) !== undefined);
nowMs += 60000;
console.log(JSON.stringify({ first, second, isStalled, later: refresh() }));`;

// The simulated clock makes each refresh take 100 ms.
const COUNT_REFRESHES = `${PRELUDE}
let [nowMs, count] = [0, 0];
table.refreshLimit = new (require(linux + '/refresh-limit').RefreshLimit)(() => nowMs);
table.budget = { startRefresh: () => ((nowMs += 100), count++), mustPostpone: () => false, charge: (_, read) => read() };
const countIn = (method, calls) => { count = 0; while (calls-- > 0) table[method](); return count; };
const counts = [countIn('refreshChanged', 120), countIn('refresh', 1)];
const frozen = Promise.all(Array.from({ length: 10 }, () => table.refreshAfterFreeze()));
const nextTurn = () => new Promise(setImmediate);
(async () => {
  counts.push(count);
  await nextTurn();
  counts.push(count);
  await frozen;
  counts.push(count);
  await nextTurn();
  console.log(...counts, countIn('refreshChanged', 1));
})();`;

type Counts = Record<'attacker' | 'bystander', number>;

let lab: Lab;

beforeEach(async () => {
  lab = await startLab({ nodes: 1, agent: false });
});

// The bystander starts last, so that the table reaches the bystander with the attacker's budget exhausted.
async function scanBesideAttacker(shell: string, script: string): Promise<string> {
  const attacker = lab.spawn('n1', [...setprivFor(ATTACKER), shell, '-c', FORK], { cwd: '/' });
  await attacker.waitForOutput(/ready/, FORK_TIMEOUT_MS);
  const bystander = lab.spawn('n1', [...setprivFor(BYSTANDER), 'sh', '-c', 'echo ready; read line'], {
    cwd: '/',
  });
  await bystander.waitForOutput(/ready/);
  const output = await lab.output('n1', [process.execPath, '-e', script, ROOT]);
  for (const { stdin } of [attacker, bystander]) stdin.end();
  await Promise.all([attacker.result(), bystander.result()]);
  return output;
}

test('reads the common ancestors of processes named criu only once per refresh', async () => {
  await lab.output('n1', ['sh', '-c', 'mount -t tmpfs none /opt && cp /bin/sh /opt/criu']);
  expect(Number(await scanBesideAttacker('/opt/criu', COUNT_LINK_READS))).toBeLessThan(1.5);
});

test("postpones the identification of one user's many processes, and treats only that user as stalled", async () => {
  const { first, second, later, isStalled } = JSON.parse(
    await scanBesideAttacker('/bin/sh', EXHAUST_BUDGET),
  ) as Record<'first' | 'second' | 'later', Counts> & { isStalled: boolean[] };
  expect(first.attacker).toBeLessThan(CHILDREN - 200);
  expect(second.attacker).toBeGreaterThan(first.attacker);
  expect(second.attacker).toBeLessThan(first.attacker + 20);
  expect(later.attacker).toBe(CHILDREN + 18);
  expect([first.bystander, isStalled]).toEqual([1, [true, false]]);
});

test('limits the refreshes in one turn of the event loop, and spreads those after a freeze over later turns', async () => {
  expect(await lab.output('n1', [process.execPath, '-e', COUNT_REFRESHES, ROOT])).toBe('4 0 0 4 10 1');
});
