// Tests a job whose lease expires during a migration, when the relay that carries the renewals is down. The
// shim's freeze must not block CRIU, and the job must not run again without a lease.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, waitForLease, shimPidOf } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const TIMEOUT_MS = 90_000;
const FAILPOINTS = '/run/krg/failpoints';

let lab: Lab;
const previousFailpoints = process.env.KRG_FAILPOINTS;
const run = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const waitFor = (node: string, script: string, expected: string): Promise<string> =>
  eventually(
    () => run(node, script),
    (output) => output.trim() === expected,
    TIMEOUT_MS,
  );

jest.setTimeout(3 * TIMEOUT_MS);

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 3, disks: 'own' });
});

afterAll(async () => {
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
  await lab.stop();
});

// Returns once the job's migration from n2 to n3 is paused just after the freeze, and the lease has expired.
async function expireDuringMigration(): Promise<{
  job: TestProcess;
  pid: string;
  cgroup: string;
  migration: ReturnType<Lab['exec']>;
}> {
  const program = ['sh', '-c', 'echo $$; read -r line; echo intact'];
  const job = lab.spawn('n1', ['krgrun', '--node', 'n2', '--survive', ...program], { cwd: '/' });
  const [, pid = ''] = await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await waitForLease(lab, pid, TIMEOUT_MS);
  await run('n2', `echo pause > ${FAILPOINTS}/source-detaching`);
  const migration = lab.exec('n1', ['migrate', pid, 'n3'], { timeoutMs: 2 * TIMEOUT_MS });
  const cgroup = `$(findmnt -nt cgroup2 -o target | head -1)/krg/guests/${pid}.*`;
  await waitFor('n2', `cat ${cgroup}/*/cgroup.freeze`, '1');
  return { job, pid, cgroup, migration };
}

async function expectIntact(job: TestProcess, pid: string): Promise<void> {
  job.stdin.write('\n');
  expect(await job.result(TIMEOUT_MS)).toMatchObject({ code: 0, stdout: `${pid}\nintact\n` });
}

test('migrates a job whose lease expires between the freeze and the dump', async () => {
  const { job, pid, migration } = await expireDuringMigration();
  await run('n2', `rm ${FAILPOINTS}/source-detaching`);
  expect(await migration).toMatchObject({ code: 0, stderr: '' });
  await expectIntact(job, pid);
});

test('thaws a job after a rollback only when the shim has enforced the lease again', async () => {
  const { job, pid, cgroup, migration } = await expireDuringMigration();
  await run('n2', `cd ${FAILPOINTS}; echo pause > source-frozen; rm source-detaching`);
  await waitFor('n2', `ls ${FAILPOINTS}/source-frozen.reached || :`, `${FAILPOINTS}/source-frozen.reached`);
  const relay = (await run('n2', `echo ${shimPidOf(pid, 'relay')}`)).trim();
  await run('n2', `kill -STOP ${relay}; cd ${FAILPOINTS}; echo fail > source-sent; rm source-frozen`);
  expect((await migration).code).toBe(1);
  expect(await run('n2', `cat ${cgroup}/cgroup.freeze`)).toMatch(/^1/);
  await run('n2', `rm ${FAILPOINTS}/source-sent; kill -CONT ${relay}`);
  await expectIntact(job, pid);
});
