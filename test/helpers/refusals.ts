// Shared steps of the refusal tests. A test starts a process that cannot migrate and tries to migrate the
// process. The helpers compare the reasons that `migrate` and `krgps` give, and check that the process was
// not touched.
import type { Lab } from './lab';
import { eventually } from './migration';
import type { TestProcess } from './running';

export interface Fixture {
  readonly pid: number;
  readonly child: TestProcess;
}

/**
 * Starts a command on n1, and waits until the command prints "ready PID" to signal that its setup is
 * complete.
 */
export async function startFixture(lab: Lab, argv: readonly string[]): Promise<Fixture> {
  const child = lab.spawn('n1', argv);
  const text = await eventually(
    () => Promise.resolve(child.stdout + child.stderr),
    (output) => /^ready \d+$/m.test(output) || child.stderr !== '',
  );
  const pid = Number(/^ready (\d+)$/m.exec(text)?.[1]);
  if (!(pid > 0)) throw new Error(`the fixture did not become ready: ${text}`);
  return { pid, child };
}

/**
 * Tries to migrate a process to n2, and returns the reason for the refusal. Fails the test unless krgps shows
 * the same reason and the process is untouched.
 */
export async function refusalOf(lab: Lab, pid: number): Promise<string> {
  const { migrateOutput, psReason } = await collectRefusal(lab, pid);
  expect(migrateOutput).toBe(
    `migrate: ${pid} (${migrateOutput.split(/[()]/)[1] ?? ''}) cannot migrate: ${psReason}`,
  );
  return psReason;
}

/**
 * Tries to migrate a process to n2, and returns the reason why n2 rejects the process. Unlike refusalOf(),
 * expects that krgps does not show the reason, because krgps cannot predict a refusal by the target.
 */
export async function targetRefusalOf(lab: Lab, pid: number): Promise<string> {
  const { migrateOutput, psReason } = await collectRefusal(lab, pid);
  expect(psReason).toBe('manual only: it lacks CAN_MIGRATE');
  return migrateOutput.replace(`migrate: n2 cannot accept ${pid}: `, '');
}

// An unchanged start time and cgroup prove that no dump was attempted, because a dump moves the process to
// another cgroup. All steps run in one shell command, because each command on a node is slow to start.
// krgps fails without output if the process's node answers late.
async function collectRefusal(lab: Lab, pid: number): Promise<{ migrateOutput: string; psReason: string }> {
  const state = `cut -d' ' -f22 /proc/${pid}/stat; tail -1 /proc/${pid}/cgroup`;
  const script = `before=$(${state}); migrate ${pid} n2 2>&1; echo $?; until krgps --no-headers -o cantmove -p ${pid}; do sleep 0.1; done; [ "$before" = "$(${state})" ] && echo untouched`;
  const [migrateOutput = '', code, psReason = '', untouched] = (
    await lab.output('n1', ['bash', '-c', script])
  ).split('\n');
  expect({ said: migrateOutput, code, untouched }).toEqual({
    said: migrateOutput,
    code: '1',
    untouched: 'untouched',
  });
  return { migrateOutput, psReason: psReason.trim() };
}

/**
 * Kills a fixture through its PID on the home node, and then terminates the command that started the fixture
 * and waits for that command to exit.
 */
export async function killFixture(lab: Lab, { pid, child }: Fixture): Promise<void> {
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  child.kill('SIGTERM');
  await child.result();
}
