// The left end of a pipeline moves to every node and home again while the rest stays: same bytes, same
// statuses.
import { writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { migrateTo, pidOf, scratchDirectory, locateProcess } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
// It computes until it has been everywhere.
const SCRIPT = `awk 'BEGIN{for(i=0;i<60;i++){for(j=0;j<1e6;j++);print i;while(i==40&&(getline x<"${scratch.path}/been")<0)for(j=0;j<1e6;j++);}}' | tee /dev/null | md5sum; echo \${PIPESTATUS[@]}`;
const TIMEOUT_MS = 80_000; // it computes while it moves three times, on a busy machine
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('awk alone moves n1 to n2 to n3 to n1 in the middle of its pipeline', async () => {
  // the same lines, sooner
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

test('the reader in the middle of a pipeline moves as well', async () => {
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
