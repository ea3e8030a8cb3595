// Tests the promises about workers. n2 joins as a netboot PC does, and has neither the user's account nor their files.
import { eventually } from '../../helpers/eventually';
import { startLab, type Lab } from '../../helpers/lab';
import { refusalText } from '../../helpers/refusal-matchers';

jest.setTimeout(120_000);

const UID = 4711;
const DIRECTORY = '/var/tmp/alice'; // exists only on n1
const AS_ALICE = ['setpriv', `--reuid=${UID}`, `--regid=${UID}`, '--init-groups', 'env', '-C', DIRECTORY];
// Copies its input to its output and to a file.
const REPORTER = 'echo $$; while read line; do echo "$line done" | tee -a log; done';
let lab: Lab;
let approval: string;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  const addUser = `groupadd -f krg && useradd -u ${UID} -U -G krg -md ${DIRECTORY} alice`;
  await lab.output('n1', ['sh', '-c', `krgadm init && ${addUser}`]);
  const joinCommand =
    /krgadm join .*/.exec(await lab.output('n1', ['krgadm', 'netboot', 'allow']))?.[0] ?? '';
  const machine = lab.spawn('n2', ['sh', '-c', `${joinCommand} 2>&1`], { stdin: '' });
  const [, code = ''] = await machine.waitForOutput(/netboot approve (\d{4})/);
  approval = await lab.output('n1', ['krgadm', 'netboot', 'approve', code]);
  await machine.result();
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes']),
    (table) => /^n2 +online/m.test(table),
    60_000,
  );
}, 120_000);
afterAll(() => lab.stop());

test('the approval states the risk, and the node list shows the role', async () => {
  expect(approval).toMatch(
    /can act as every user whose process runs there.*not defend against a hostile member/,
  );
  expect(await lab.output('n1', ['krgadm', 'nodes'])).toMatch(/^n1 +online +1 .*\nn2 +online,worker +2 /m);
  expect(JSON.parse(await lab.output('n1', ['krgadm', 'nodes', '--json']))).toMatchObject([
    { worker: false, untrusted: false },
    { worker: true, untrusted: false },
  ]);
});

test("a worker runs a user's program with no further setting, and lets the program return", async () => {
  expect(await lab.exec('n2', ['sh', '-c', `getent passwd ${UID} || ls ${DIRECTORY}`])).toMatchObject({
    stdout: '',
  });
  const options = { cwd: '/' };
  const program = lab.spawn('n1', [...AS_ALICE, 'krgrun', '--node', 'n2', 'sh', '-c', REPORTER], options);
  const [, pid = ''] = await program.waitForOutput(/^(\d+)\n/);
  const asAlice = (...argv: string[]): Promise<string> => lab.output('n1', [...AS_ALICE, ...argv], options);
  const expectOn = async (node: string, step: string): Promise<void> => {
    expect(await asAlice('krgps', '-o', 'pid,node')).toMatch(new RegExp(`${pid} +${node}$`, 'm'));
    program.stdin.write(`${step}\n`);
    await program.waitForOutput(new RegExp(`^${step} `, 'm'));
  };
  await expectOn('n2', 'launched');
  await asAlice('migrate', pid, 'home');
  await expectOn('n1', 'returned');
  await asAlice('migrate', pid, 'n2');
  await expectOn('n2', 'migrated');
  await lab.output('n1', ['krgadm', 'nodes', 'expel', 'n2']);
  await expectOn('n1', 'drained');
  program.stdin.end();
  expect(await program.result()).toMatchObject({ code: 0 });
  expect(await asAlice('cut', '-d', ' ', '-f1', 'log')).toBe('launched\nreturned\nmigrated\ndrained');
});

test("a worker runs nothing of root's, is no home node, and changes no settings", async () => {
  const errorOf = async (node: string, ...argv: string[]): Promise<string> =>
    (await lab.exec(node, argv)).stderr;
  expect(await errorOf('n1', 'krgrun', '--node', 'n2', 'true')).toMatch(refusalText('root-on-worker', 'n2'));
  expect(await errorOf('n2', 'krgrun', '--node', 'n1', 'true')).toMatch(
    refusalText('worker-not-home', 'n2', 'n1'),
  );
  const showSettings = (): Promise<string> =>
    lab.output('n1', ['krgadm', 'scheduler', 'show', '--node', 'n1']);
  const before = await showSettings();
  const change = ['krgadm', 'scheduler', 'automatic', 'everything', '--node', 'n1'];
  expect(await lab.exec('n2', change)).toMatchObject({ code: 1 });
  expect(await showSettings()).toBe(before);
  expect(await errorOf('n1', 'krgadm', 'token', 'create', '--untrusted')).toMatch(/use --worker/);
});
