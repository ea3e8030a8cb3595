// Tests a pipeline in which one command migrates to every node and back home while the other commands stay.
// The output and the exit statuses must be the same as without migration.
import { writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { migrateTo, pidOf, scratchDirectory, locateProcess } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
// awk prints 0 to 59, and spins at 40 until the test creates the file `been` after the last migration.
const SCRIPT = `awk 'BEGIN{for(i=0;i<60;i++){for(j=0;j<1e6;j++);print i;while(i==40&&(getline x<"${scratch.path}/been")<0)for(j=0;j<1e6;j++);}}' | tee /dev/null | md5sum; echo \${PIPESTATUS[@]}`;
const TIMEOUT_MS = 80_000; // three migrations of a CPU-bound process on a busy machine
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('migrates only the first command of a running pipeline from n1 to n2, n3 and back', async () => {
  // seq produces the same lines as the awk script, but faster.
  const expected = await lab.exec('n1', ['bash', '-c', 'seq 0 59 | md5sum; echo 0 0 0']);
  const running = lab.exec('n1', ['bash', '-c', SCRIPT], { timeoutMs: TIMEOUT_MS });
  const pid = await pidOf(lab, 'awk');
  const observed: string[] = [];
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    observed.push(await locateProcess(lab, pid));
  }
  writeFileSync(`${scratch.path}/been`, 'everywhere\n');
  expect(observed).toEqual(['n2', 'n3', 'n1']);
  expect((await running).stdout).toBe(expected.stdout);
});

test('migrates a command in the middle of a pipeline', async () => {
  const script = `seq 1 300000 | awk '{s += $1; if ($1 % 1000 == 0) print s}' | md5sum; echo \${PIPESTATUS[@]}`;
  const baseline = await lab.exec('n1', ['bash', '-c', script]);
  const slow = script.replace(
    'seq 1 300000',
    `python3 -c "import os, time
for i in range(1, 300001):
    print(i)
    if i % 10000 == 0: time.sleep(0.1)
    while i == 200000 and not os.path.exists('${scratch.path}/all-moved'): time.sleep(0.1)"`,
  );
  const running = lab.exec('n1', ['bash', '-c', slow], { timeoutMs: TIMEOUT_MS });
  const pid = await pidOf(lab, 'awk');
  for (const node of ['n2', 'n3', 'home']) await migrateTo(lab, pid, node);
  writeFileSync(`${scratch.path}/all-moved`, '');
  expect((await running).stdout).toBe(baseline.stdout);
});
