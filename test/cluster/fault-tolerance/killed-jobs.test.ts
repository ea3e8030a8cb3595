// Tests that a kill, as by the OOM killer, does not count as a job's exit, whereas the user's kill does. See
// agent/migration/trees/job-kills.ts and agent/checkpoint/jobs/home-kills.ts.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, waitForLease } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const TIMEOUT_MS = 90_000;
const AS_ANNA = ['setpriv', '--reuid=anna', '--regid=anna', '--init-groups'];
const ECHO = '$| = 1; print while <STDIN>; exit 7';

let lab: Lab;
const run = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const waitFor = (script: string, pattern: RegExp): Promise<string> =>
  eventually(
    () => run('n1', script),
    (output) => pattern.test(output),
    TIMEOUT_MS,
  );

jest.setTimeout(4 * TIMEOUT_MS);

beforeAll(async () => {
  lab = await startLab({ nodes: 2, disks: 'own' });
  await run('n1', 'useradd -m anna');
  await run('n2', `useradd -u ${(await run('n1', 'id -u anna')).trim()} anna || :`);
});

afterAll(() => lab.stop());

async function startJob(script: string): Promise<{ job: TestProcess; pid: number }> {
  const command = ['krgrun', '--node', 'n2', '--survive', 'sh', '-c', `echo $$; ${script}`, ECHO];
  // The parent shell keeps the deputy from leading a process group.
  const job = lab.spawn('n1', [...AS_ANNA, 'sh', '-c', '"$@"; exit $?', 'sh', ...command], { cwd: '/' });
  const pid = Number((await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS))[1]);
  await waitForLease(lab, pid, TIMEOUT_MS);
  return { job, pid };
}

async function echo(job: TestProcess, line: string): Promise<void> {
  job.stdin.write(`${line}\n`);
  await job.waitForOutput(new RegExp(`^${line}$`, 'm'), TIMEOUT_MS);
}

const killPerlOnN2 = (): Promise<string> =>
  run('n2', 'until pkill -KILL -u anna -x perl; do sleep 0.1; done');
const jobLine = (pid: number): string => `krgadm jobs | grep -A2 -w ${pid} || echo none`;

test('restarts a killed job three times, and then keeps its checkpoints', async () => {
  const { job, pid } = await startJob('exec perl -e "$0"');
  for (const count of [1, 2, 3]) {
    await killPerlOnN2();
    await waitFor(jobLine(pid), new RegExp(`killed on n2 \\(SIGKILL.*restart ${count} of at most 3`));
    await echo(job, `restart ${count}`);
    await migrateTo(lab, pid, 'n2'); // does nothing if the job has restarted there
    await echo(job, 'remote'.repeat(count));
  }
  await killPerlOnN2();
  expect((await job.result(TIMEOUT_MS)).code).toBe(137);
  await waitFor(jobLine(pid), /pending[^]*lost on n2 \(SIGKILL/);
  expect(await run('n1', `ls /run/krg/lib/jobs/*.${pid}/${pid}`)).not.toBe('');
});

test('does not undo the settings that the user has changed since the checkpoint', async () => {
  const { job, pid } = await startJob('exec perl -e "$0"');
  const revoke = `krgcapset -f -k ${pid} -p -DISTANT_FORK -i -DISTANT_FORK && krgadm deny ${pid} n1`;
  const obstacle = `${await run('n1', `echo /run/krg/lib/jobs/*.${pid}`)}/settings.json.pending`;
  await run('n1', `mkdir ${obstacle}`);
  expect(await lab.exec('n2', [...AS_ANNA, 'sh', '-c', revoke], { cwd: '/' })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('[job-settings-not-stored]') as string,
  });
  await run('n1', `rmdir ${obstacle}`);
  await lab.output('n2', [...AS_ANNA, 'sh', '-c', revoke], { cwd: '/' });
  const readSettings = (): Promise<string> => run('n1', `krgcapset -k ${pid} -s`);
  const changed = await readSettings();
  await killPerlOnN2();
  await echo(job, 'restarted');
  expect(await readSettings()).toBe(changed);
  expect(await run('n1', `krgps -o node= -p ${pid}`)).toBe('n2');
  job.stdin.end();
  expect((await job.result(TIMEOUT_MS)).code).toBe(7);
});

test('kills the daemon that a checkpoint has omitted from a killed job', async () => {
  const daemon = '(setsid sleep 1044 </dev/null >/dev/null 2>&1 &)';
  const { job, pid } = await startJob(`${daemon}; exec perl -e "$0"`);
  await echo(job, 'started');
  await waitFor(`checkpoint ${pid} >/dev/null && echo saved || :`, /saved/); // busy during the first checkpoint
  expect(await run('n1', 'krgadm log')).toContain(`${pid}: the checkpoint omits 1 orphaned process,`);
  await killPerlOnN2();
  await echo(job, 'restarted');
  await eventually(
    () => lab.exec('n2', ['pgrep', '-fx', 'sleep 1044']),
    ({ code }) => code === 1,
  );
  job.stdin.end();
  expect((await job.result(TIMEOUT_MS)).code).toBe(7);
});

test.each(['TERM', 'KILL'])(
  "delivers SIG%s for a job's process group to an orphan that a checkpoint has omitted",
  async (signal) => {
    const orphan = `sleep 1045.${signal.charCodeAt(0)}`;
    const script = `(${orphan} </dev/null >/dev/null 2>&1 &); echo $$; exec perl -e "$0"`;
    const command = ['setsid', '--wait', 'krgrun', '--node', 'n2', '--survive', 'sh', '-c', script, ECHO];
    const job = lab.spawn('n1', [...AS_ANNA, ...command], { cwd: '/' });
    const pid = Number((await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS))[1]);
    await waitFor(`checkpoint ${pid} >/dev/null && echo saved || :`, /saved/);
    await echo(job, 'resumed');
    await run('n2', `pgrep -fx '${orphan}'`);
    await run('n1', `kill -${signal} -${pid}`);
    await job.result(TIMEOUT_MS);
    await eventually(
      () => lab.exec('n2', ['pgrep', '-fx', orphan]),
      ({ code }) => code === 1,
    );
  },
);

test('restarts a job that is killed while the agent of its node is down', async () => {
  const { job, pid } = await startJob('exec perl -e "$0"');
  await echo(job, 'ready');
  await run(
    'n2',
    `agent=$(pgrep -of '^krgd --config'); kill -STOP $agent; pkill -KILL -u anna -x perl
    while pgrep -u anna -x perl; do sleep 0.1; done; kill -KILL $agent`,
  );
  expect(await waitFor(jobLine(pid), /^none|killed on/)).toContain('restart 1 of at most 3');
  await echo(job, 'restarted');
  job.stdin.end();
  expect(await job.result(TIMEOUT_MS)).toMatchObject({ code: 7, stdout: `${pid}\nready\nrestarted\n` });
});

// A real OOM kill would need a memory limit, which only some hosts can give a lab's node.
test('restarts a shell whose command the OOM killer has killed', async () => {
  const { job, pid } = await startJob('exec 2>/dev/null; perl -e "$0"; exit $?');
  await run('n2', 'echo oom_kill 1000000000 > /run/vmstat; mount --bind /run/vmstat /proc/vmstat');
  try {
    await killPerlOnN2();
    await waitFor(jobLine(pid), /out-of-memory killer/);
  } finally {
    await run('n2', 'umount /proc/vmstat');
  }
  await echo(job, 'restarted');
  job.stdin.end();
  expect(await job.result(TIMEOUT_MS)).toMatchObject({ code: 7, stdout: `${pid}\nrestarted\n` });
});

test.each([
  ['kill', 'kill -9 PID'],
  ['krgkill of a group that the job has created', 'krgkill -9 -- -PID'],
  ['checkpoint --kill', 'checkpoint --kill PID'],
])('%s ends a job', async (_, command) => {
  const { job, pid } = await startJob('exec perl -e "setpgrp; $0"');
  await echo(job, 'ready');
  await run('n1', command.replace('PID', String(pid)));
  expect((await job.result(TIMEOUT_MS)).code).toBe(137);
  await waitFor(jobLine(pid), /^none/);
});

describe('a job at home', () => {
  const OOM_KILL = 'echo oom_kill 1000000000 > /run/fake; mount --bind /run/fake /proc/vmstat';
  const LOW_MEMORY = `sed -E 's/^(MemAvailable:).*/\\1 1024 kB/' /proc/meminfo > /run/fake; mount --bind /run/fake /proc/meminfo`;

  // Returns the job's line in `krgadm jobs` after the kill, and the names of the job's checkpoints.
  async function killJob(prepare: string): Promise<string[]> {
    const command = ['krgrun', '--node', 'n1', '--survive', 'sh', '-c', 'echo $$; exec perl -e "$0"', ECHO];
    // A parent that does not reap the job leaves the status readable on kernels before Linux 6.15.
    const parent = ['perl', '-e', 'fork or exec @ARGV; $| = 1; print "parent $$\\n"; sleep'];
    const job = lab.spawn('n1', [...AS_ANNA, ...parent, ...command], { cwd: '/' });
    const pid = Number((await job.waitForOutput(/^(\d+)\n/m, TIMEOUT_MS))[1]);
    const parentPid = (await job.waitForOutput(/^parent (\d+)\n/m, TIMEOUT_MS))[1];
    await eventually(
      async () => JSON.parse(await run('n1', 'krgadm jobs --json')) as Record<string, number>[],
      (jobs) => jobs.some((found) => found['pid'] === pid && Number(found['checkpointAgeMs']) > 0),
      TIMEOUT_MS,
    );
    try {
      await run('n1', `${prepare}; kill -9 ${pid}`);
      const line = await waitFor(jobLine(pid), /^none|lost on n1/);
      return [line, await run('n1', `ls /run/krg/lib/jobs/*.${pid}/${pid} || :`)];
    } finally {
      await run('n1', `umount -l /proc/vmstat; umount -l /proc/meminfo; kill ${parentPid}`);
    }
  }

  test.each([
    ['the OOM killer', OOM_KILL, /pending[^]*lost on n1 \(SIGKILL, probably from the out-of-memory killer/],
    ['an OOM daemon', LOW_MEMORY, /pending[^]*lost on n1 \(SIGKILL while memory was low/],
  ])('keeps its checkpoints after a kill by %s', async (_, prepare, expected) => {
    expect(await killJob(prepare)).toEqual([expect.stringMatching(expected), expect.stringMatching(/^v\d/m)]);
  });
});
