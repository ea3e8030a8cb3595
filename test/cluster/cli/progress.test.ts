// Tests the progress line of migrate, checkpoint and a drain in a real terminal (tmux). A failpoint pauses
// each operation, so that the operation is long on any machine.
import { join } from 'node:path';
import { whilePaused } from '../../helpers/failpoints';
import type { Lab } from '../../helpers/lab';
import { eventually, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { Terminal } from '../../helpers/tmux';

const terminal = new Terminal(`progress${process.pid}`);
const scratch = scratchDirectory();
let lab: Lab;
let pid: number;

beforeAll(async () => {
  lab = await sharedLab();
  // The command runs on n3, so that each request for the progress passes through the home node n1.
  await terminal.open(lab, 'n3');
  const script = 'my $memory = "x" x 20e6; $| = 1; print "$$\\n"; sleep 1000';
  const program = lab.spawn('n1', ['perl', '-e', script], { stdin: '' });
  pid = Number((await program.waitForOutput(/^(\d+)$/m))[1]);
});

afterAll(async () => {
  terminal.close();
  scratch.remove();
  await lab.stop();
});

test('shows a migration’s phase, bytes and rate on a terminal only, and erases the line before the result', async () => {
  const errors = join(scratch.path, 'errors');
  await whilePaused(lab, 'n1', 'source-round', async () => {
    // The second command joins the same migration.
    await terminal.run(
      `(migrate --mode precopy ${pid} n2 2>${errors} &); migrate -v --mode precopy ${pid} n2`,
    );
    await terminal.waitForScreen(
      new RegExp(
        `^migrating ${pid}: pre-copy round 1, \\d\\dM of \\d\\dM \\(\\d+%\\), \\S+/s \\[\\d+s\\]\\n*$`,
      ),
    );
  });
  expect(await terminal.waitForPrompt()).toMatch(new RegExp(`^${pid} runs on n2, [^\\n]* ms\\nbash-`));
  expect(readFileOrEmpty(errors)).toBe('');
});

test('shows the progress of a checkpoint on another node', async () => {
  await whilePaused(lab, 'n2', 'source-frozen', async () => {
    await terminal.run(`checkpoint -q ${pid}`);
    await terminal.waitForScreen(new RegExp(`^checkpointing ${pid}: writing memory, \\d\\dM`));
  });
  expect(await terminal.waitForPrompt()).toMatch(/^bash-/);
  await lab.output('n1', ['checkpoint', '--remove', String(pid)]);
});

test('shows how many processes a drain has left, and erases the line before each result', async () => {
  await whilePaused(lab, 'n2', 'source-dumped', async () => {
    await terminal.run('krgadm nodes expel --guests n2');
    await terminal.waitForScreen(/^expelling guests: 0 of 1 process done, 1 remaining \[\d+s\]\n*$/);
  });
  const screen = await eventually(
    () => terminal.waitForPrompt(),
    (text) => text.includes('has no guests'),
  );
  expect(screen).toMatch(/^1\/1 \d+ \(perl\) migrated to n\d\nn2 has no guests: 1 process migrated\nbash-/);
});

test('omits krg’s own processes from plain krgps, and shows a whole refusal code at 80 columns', async () => {
  terminal.resize(80, 24);
  await terminal.run('krgps');
  const screen = await terminal.waitForPrompt();
  expect(screen).toMatch(new RegExp(`^ *${pid} n\\d +n1 .* perl `, 'm'));
  expect(screen).toMatch(/ n3 +n3 +0 [a-z]+(-[a-z]+)+ +S\S* .* bash --norc$/m);
  expect(screen).toContain('krgadm why PID');
  expect(screen).not.toMatch(/:\d\d (krgd|krgps|unshare)/);
  expect(await lab.output('n1', ['krgps', '--all'])).toMatch(/:\d\d krgd --config/);
});
