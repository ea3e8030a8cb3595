// Tests that a program keeps its files if another program replaces them during a migration or a remote exec. The
// target opens the files by path, after the source's listing.
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, tryMigrate } from '../../helpers/migration';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const KRGRUN = join(__dirname, '../../../native/build/krgrun');
let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 3, disks: 'own' });
});
afterAll(() => lab.stop());

const shell = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });

/** Creates the files old/file and new/file on n1, and returns their parent directory. */
async function createFiles(): Promise<string> {
  const script = `cd $(mktemp -d -p /var/tmp); mkdir old new; echo old >old/file; echo new >new/file; pwd`;
  return lab.output('n1', [...AS_USER, 'sh', '-ec', script], { cwd: '/' });
}

/** Calls `start`, and runs `script` on n1 while the agent of `node` is paused at the failpoint. */
async function interrupt<Value>(
  [node, failpoint]: readonly [string, string],
  start: () => Promise<Value>,
  script: string,
): Promise<Value> {
  const path = `/run/krg/failpoints/${failpoint}`;
  await shell(node, `echo pause >${path}`);
  const result = start();
  await eventually(
    () => lab.exec(node, ['test', '-e', `${path}.reached`], { cwd: '/' }),
    ({ code }) => code === 0,
  );
  await shell('n1', script);
  await shell(node, `rm ${path}`);
  return result;
}

const REPLACE_FILE = 'mv new/file old/file';
const REPLACE_DIRECTORY = 'mv old gone; mv new old';
const OPEN_FILE = 'exec 3<file; echo $$; read go; cat <&3';
const WORKING_DIRECTORY = 'echo $$; read go; cat file';

test.each([
  ['an open file', 'n1', OPEN_FILE, REPLACE_FILE],
  ['an open file', 'n2', OPEN_FILE, REPLACE_FILE],
  ['the working directory', 'n1', WORKING_DIRECTORY, REPLACE_DIRECTORY],
  ['the working directory', 'n2', WORKING_DIRECTORY, REPLACE_DIRECTORY],
])('keeps %s that is replaced during a migration from %s', async (_name, source, program, replace) => {
  const directory = await createFiles();
  const run = lab.spawn('n1', [...AS_USER, 'sh', '-c', `cd ${directory}/old; ${program}`], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  if (source !== 'n1') await migrateTo(lab, pid, source);
  await interrupt(['n3', 'target-arrived'], () => tryMigrate(lab, pid, 'n3'), `cd ${directory}; ${replace}`);
  run.stdin.end('\n');
  expect(await run.result()).toMatchObject({ stdout: `${pid}\nold\n`, stderr: '' });
});

test("needs no check by the source if the target has opened a guest's files", async () => {
  const directory = await createFiles();
  const run = lab.spawn('n1', [...AS_USER, 'sh', '-c', `cd ${directory}/old; ${OPEN_FILE}`], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await migrateTo(lab, pid, 'n2');
  // The source holds the original, so a check by the source would see the replacement, and roll back. The
  // second failpoint keeps the agent from hiding the rollback with another attempt.
  const retry = '/run/krg/failpoints/home-described';
  const replace = `cd ${directory}; ${REPLACE_FILE}; echo fail >${retry}`;
  const migrated = await interrupt(['n1', 'home-restored'], () => tryMigrate(lab, pid, 'n3'), replace);
  await shell('n1', `rm ${retry}`);
  expect(migrated).toMatchObject({ ok: true });
  run.stdin.end('\n');
  expect(await run.result()).toMatchObject({ stdout: `${pid}\nold\n`, stderr: '' });
});

test.each([
  ['the input', 'cat <file', REPLACE_FILE],
  ['the working directory', 'cat file', REPLACE_DIRECTORY],
])('keeps %s that is replaced during a remote exec', async (_name, command, replace) => {
  const directory = await createFiles();
  const script = `cd ${directory}/old; exec ${KRGRUN} --node n2 ${command}`;
  const launch = (): Promise<string> => lab.output('n1', [...AS_USER, 'sh', '-c', script], { cwd: '/' });
  expect(await interrupt(['n1', 'launch-described'], launch, `cd ${directory}; ${replace}`)).toBe('old');
});
