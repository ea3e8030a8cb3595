// Runs the commands from the user guides of Kerrighed, an earlier single-system-image cluster whose commands
// krg supports. After those commands, ordinary programs started from the shell must spread over the nodes
// without a wrapper such as krgrun.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, locateProcess } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, cpus: '0,1' });
});

afterAll(async () => {
  await lab.stop();
});

test("spreads a shell's loops, but not the shell, after krgadm cluster start and krgcapset -d +CAN_MIGRATE", async () => {
  const lines = [
    'krgadm cluster start',
    'krgcapset -d +CAN_MIGRATE',
    'krgcapset -k $$ -d +CAN_MIGRATE',
    'krgcapset -d +USE_REMOTE_MEMORY',
    'krgcapset -k $$',
    'for i in 1 2; do bash -c \'while :; do :; done\' & echo "loop $!"; done',
    'echo "shell $$"',
    'wait',
  ];
  const run = lab.spawn('n1', ['bash'], { stdin: lines.map((line) => `${line}\n`).join('') });
  const shell = Number((await run.waitForOutput(/^shell (\d+)$/m, 30_000))[1]);
  const loops = [...run.stdout.matchAll(/^loop (\d+)$/gm)].map((match) => Number(match[1]));
  expect(run.stdout).toMatch(
    /^Starting cluster\.\.\. done\nPermitted Capabilities: 011067\n[^]*Inheritable Effective Capabilities: 043\n\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, USE_REMOTE_MEMORY\n/,
  );
  // Poll, because stderr may arrive after stdout even if it was written earlier.
  await eventually(
    () => Promise.resolve(run.stderr),
    (text) =>
      text ===
      'krgcapset: USE_REMOTE_MEMORY is accepted for compatibility, but has no effect: krg does not swap to other nodes; with CAN_MIGRATE, a process migrates when memory is low\n',
  );
  await eventually(
    async () => (await Promise.all(loops.map((pid) => locateProcess(lab, pid)))).sort().join(),
    (nodes) => nodes === 'n1,n2',
    60_000,
  );
  expect(await locateProcess(lab, shell)).toBe('n1');
  expect((await lab.exec('n2', ['krgkill', ...loops.map(String)])).code).toBe(0);
  expect((await run.result()).code).toBe(0);
});

test('passes capabilities on to children, keeps unsupported ones, and refuses changes by another user', async () => {
  const output = await lab.output('n1', [
    'bash',
    '-c',
    'krgcapset -d +FORK_DELAY -i +FORK_DELAY 2>/dev/null; bash -c "krgcapset -s" | tail -n 5; true',
  ]);
  expect(output).toContain('Inheritable Effective Capabilities: 011\n\tCHANGE_KERRIGHED_CAP, FORK_DELAY');
  const foreign = await lab.exec('n1', [
    'bash',
    '-c',
    'setpriv --reuid 65534 --regid 65534 --clear-groups krgcapset -k $$ -d +CAN_MIGRATE; exit $?',
  ]);
  expect(foreign.code).toBe(1);
  expect(foreign.stderr).toMatch(refusalStderr('krgcapset', 'process-not-permitted', /\(\d+\)/));
});
