// A program that shares an open file description with its parent must give the result of a local run, wherever the
// program starts and however often it migrates. test/fixtures/shared-offset.py has the cases.
import { chmodSync, copyFileSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, scratchDirectory, shimPidOf, waitForLease } from '../../helpers/migration';
import { waitUntilConnected } from '../../helpers/node-client';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';

const TIMEOUT_MS = 180_000;
const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const DIGEST = '[0-9a-f]{32}';

// The output of each case in a local run.
const CASES: Readonly<Record<string, RegExp>> = {
  header: /^b'size=4 body' 6 0\n$/,
  archive: new RegExp(String.raw`^\['a', 'b', 'c'\] None ${DIGEST}\n$`),
  turns: /^b'first\\np000000\\nc000000\\np000001\\nc000001\\np000002\\nc000002\\nlast\\n'\n$/,
  head: /^'2\\n' b'3\\n4\\n'\n$/,
  deleted_head: /^'2\\n' b'3\\n4\\n'\n$/,
  writers: /^True True True 900\n$/,
  readers: /^True\n$/,
  positions: /^\["b'aa'", '1', "b'bb'", "b'aa'", "b'cc'"\] b'ddee'\n$/,
  offset: /^\['5', '3'\] b'12x45'\n$/,
  kernel_copies: /^b'fab-cd-gh' 9\n$/,
  random_use: new RegExp(String.raw`^${DIGEST} ${DIGEST} \d+\n$`),
  reopened: /^b'abbdcf' b'gh'\n$/,
  lock: /^b'c000000\\nc000001\\nc000002\\n'\n$/,
};

const scratch = scratchDirectory();
const program = join(scratch.path, 'shared-offset.py');

beforeAll(() => {
  copyFileSync(join(__dirname, '../../fixtures/shared-offset.py'), program);
  chmodSync(scratch.path, 0o755);
});

afterAll(() => scratch.remove());

function start(
  lab: Lab,
  prefix: readonly string[],
  args: readonly string[],
): { run: TestProcess; cwd: string } {
  const cwd = mkdtempSync(join(scratch.path, 'case'));
  chmodSync(cwd, 0o777);
  return { run: lab.spawn('n1', [...prefix, '/usr/bin/python3', '-S', program, ...args], { cwd }), cwd };
}

async function runCases(
  lab: Lab,
  prefix: readonly string[],
  placement: string,
  names = Object.keys(CASES),
): Promise<Record<string, string>> {
  const runs = names.map(async (name) => {
    const { stdout, stderr } = await start(lab, prefix, [name, ...placement.split(' ')]).run.result(
      TIMEOUT_MS,
    );
    return [name, stdout + stderr];
  });
  return Object.fromEntries(await Promise.all(runs)) as Record<string, string>;
}

describe('with separate disks', () => {
  let lab: Lab;
  let local: Record<string, string>;

  beforeAll(async () => {
    lab = await sharedLab();
    local = await runCases(lab, [], 'local');
  }, TIMEOUT_MS);

  afterAll(() => lab.stop());

  test('runs the cases locally', () => {
    for (const [name, output] of Object.entries(CASES)) expect(local[name]).toMatch(output);
  });

  test.each([
    ['a remote start', [], 'n2'],
    ["a user's migration, onward migration and return", AS_USER, '- n2 n3 home'],
    ['a return and a second departure', [], 'n2 home n3'],
  ])(
    'gives the local results after %s',
    async (_, prefix, placement) => {
      expect(await runCases(lab, prefix, placement)).toEqual(local);
    },
    TIMEOUT_MS,
  );

  const readRecord = async <Fields>(path: string): Promise<Fields> =>
    JSON.parse(await lab.output('n1', ['cat', `/run/krg/state/${path}.json`])) as Fields;

  async function supervisorOf(pid: number): Promise<number> {
    const { fileServer } = await readRecord<{ fileServer: number }>(`homes/${pid}`);
    return (await readRecord<{ supervisor: { outerPid: number } }>(`file-servers/${fileServer}`)).supervisor
      .outerPid;
  }

  // The supervisor's other children with that name are helpers, which do not run as root.
  const workerOf = (supervisor: number): string => `$(pgrep -P ${supervisor} -u 0 -x krg-homefs)`;

  async function killWorkers(pid: number, awaitProgress: () => Promise<unknown>): Promise<void> {
    const supervisor = await supervisorOf(pid);
    for (let round = 0; round < 4; round++) {
      await lab.output('n1', ['sh', '-c', `kill -KILL ${workerOf(supervisor)}`]);
      await awaitProgress();
    }
  }

  async function restartAgents(pid: number, awaitProgress: () => Promise<unknown>): Promise<void> {
    for (const node of ['n1', 'n2'])
      await lab.output(node, ['sh', '-c', 'rm /run/krg/ready; kill -KILL $(pgrep -ox krgd)']);
    await awaitProgress();
    await waitUntilConnected(lab, ['n1', 'n2', 'n3']);
    await migrateTo(lab, pid, 'n3');
  }

  async function loseJob(pid: number, awaitProgress: () => Promise<unknown>): Promise<void> {
    await lab.output('n1', ['checkpoint', String(pid)]);
    await waitForLease(lab, pid);
    await awaitProgress();
    await lab.output('n2', ['sh', '-c', `kill -KILL ${shimPidOf(pid, 'relay')}`]);
    await eventually(
      () => readRecord<{ restarted?: unknown }>(`homes/${pid}`),
      ({ restarted }) => restarted !== undefined,
      TIMEOUT_MS,
    );
  }

  test.each([
    ["the file server's worker is killed", killWorkers, []],
    ['a job restarts from its checkpoint', loseJob, ['--survive']],
    ['the agents restart', restartAgents, []],
  ])(
    'copies each record once although %s',
    async (_, disturb, options) => {
      const { run, cwd } = start(lab, [], ['disturbed', 'n2', ...options]);
      const [, pid] = await run.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
      const readSize = (): number => statSync(join(cwd, 'file')).size;
      const awaitProgress = (goal = readSize() + 5000): Promise<number> =>
        eventually(
          () => Promise.resolve(readSize()),
          (size) => size > goal,
          TIMEOUT_MS,
        );
      await disturb(Number(pid), awaitProgress);
      await awaitProgress();
      writeFileSync(join(cwd, 'stop'), '');
      expect(await run.result(TIMEOUT_MS)).toMatchObject({ stdout: `${pid}\n0 True True\n`, stderr: '' });
    },
    TIMEOUT_MS,
  );
});

test(
  'gives the local results with shared disks',
  () =>
    withLab({ nodes: 2, disks: 'shared' }, async (lab) => {
      const names = ['header', 'writers', 'readers'];
      for (const placement of ['n2', '- n2 home n2'])
        for (const [name, output] of Object.entries(await runCases(lab, [], placement, names)))
          expect(output).toMatch(CASES[name] ?? '');
    }),
  TIMEOUT_MS,
);
