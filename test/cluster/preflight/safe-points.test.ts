// Tests that a user's program migrates only at a safe point, and that state which cannot migrate is refused
// before the freeze with its true reason.
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, locateProcess, migrateTo, scratchDirectory } from '../../helpers/migration';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
// `step(NAME)` prints NAME, and waits for a line of input.
const PYTHON_PRELUDE = `
import ctypes, os, sys
libc = ctypes.CDLL(None)
def step(name): print(name, flush=True); sys.stdin.readline()
`;
const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  lab = await sharedLab();
});
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Program {
  readonly running: TestProcess;
  readonly pid: number;
}

function freshDirectory(): string {
  const directory = mkdtempSync(join(scratch.path, 'd-'));
  chmodSync(directory, 0o777);
  return directory;
}

/** Starts a command as an ordinary user on n1, and waits until the command prints "ready". */
async function start(argv: readonly string[], cwd = freshDirectory()): Promise<Program> {
  const running = lab.spawn('n1', [...AS_USER, 'sh', '-c', 'echo $$; exec "$@"', 'sh', ...argv], { cwd });
  await running.waitForOutput(/ready/);
  return { running, pid: Number(running.stdout.split('\n')[0]) };
}

const python = (code: string): string[] => ['/usr/bin/python3', '-c', PYTHON_PRELUDE + code];

/** Lets a program continue from its current step, and waits for the given output. */
async function advance({ running }: Program, output: RegExp): Promise<void> {
  running.stdin.write('\n');
  await running.waitForOutput(output);
}

async function finish({ running }: Program): Promise<void> {
  running.stdin.write('\n');
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
}

async function refusalOf({ pid }: Program, ...args: readonly string[]): Promise<string> {
  const { code, stderr } = await lab.exec('n1', ['migrate', String(pid), ...args]);
  expect(code).toBe(1);
  return stderr;
}

describe('safe points', () => {
  test('leaves find alone in the middle of a walk, so that it lists every file', async () => {
    const directory = freshDirectory();
    for (const top of ['0', '1']) {
      const leaf = join(directory, 't', top, 'a/b/c/d/e/f/g');
      mkdirSync(leaf, { recursive: true });
      writeFileSync(join(leaf, 'file'), '');
    }
    const action = ['-exec', 'sh', '-c', 'echo ready; read -r line', ';'];
    const find = await start(['find', 't', '-type', 'f', ...action], directory);
    expect(await refusalOf(find, 'n2')).toMatch(refusalStderr('migrate', 'directory-open', directory));
    const listed = await lab.output('n1', ['krgps', '-o', 'cantmove', '-p', String(find.pid)]);
    expect(listed).toMatch(refusalText('directory-open'));
    await advance(find, /ready\nready/);
    await finish(find);
  });

  test('notices a directory opened just before the freeze, and migrates once it is closed', async () => {
    const program = await start(
      python(`step('ready'); d = os.scandir(); step('open'); d.close(); step('closed')`),
    );
    const failpoint = (name: string): string => `/proc/${lab.initPid('n1')}/root/run/krg/failpoints/${name}`;
    writeFileSync(failpoint('home-prepared'), 'pause');
    const refused = refusalOf(program, 'n2');
    await eventually(() => Promise.resolve(existsSync(failpoint('home-prepared.reached'))), Boolean);
    await advance(program, /open/);
    rmSync(failpoint('home-prepared'));
    expect(await refused).toMatch(refusalText('directory-open'));
    await advance(program, /closed/);
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });

  test('migrates with --force, after which only a newly opened directory makes a drain wait', async () => {
    const program = await start(
      python(`kept = os.open('/usr', 0); step('ready')
d = os.scandir(); step('open'); d.close(); step('closed')`),
    );
    await lab.output('n1', ['migrate', '--force', String(program.pid), 'n2']);
    await advance(program, /open/);
    const drain = lab.spawn('n1', ['krgadm', 'nodes', 'expel', 'n2']);
    await eventually(
      () => lab.output('n1', ['krgadm', 'log']),
      (log) => refusalText('directory-open', program.pid, 'draining n2').test(log),
    );
    await advance(program, /closed/);
    expect(await drain.result()).toMatchObject({
      code: 0,
      stdout: expect.not.stringContaining('not migrated'),
    });
    expect(await locateProcess(lab, program.pid)).toBe('n1');
    await finish(program);
  });
});
