// What every test of refusals does: starts something that cannot move, asks, and sees that the answer is the
// same everywhere and that nothing was touched.
import type { Lab } from './lab';
import { eventually } from './migration';
import type { TestProcess } from './running';

export interface Fixture {
  readonly pid: number;
  readonly child: TestProcess;
}

/** Starts a command in n1 that prints "ready PID" when it is as it shall be. */
export async function startFixture(lab: Lab, argv: readonly string[]): Promise<Fixture> {
  const child = lab.spawn('n1', argv);
  const text = await eventually(
    () => Promise.resolve(child.stdout + child.stderr),
    (migrateOutput) => /^ready \d+$/m.test(migrateOutput) || child.stderr !== '',
  );
  const pid = Number(/^ready (\d+)$/m.exec(text)?.[1]);
  if (!(pid > 0)) throw new Error(`the victim did not become ready: ${text}`);
  return { pid, child };
}

/**
 * The sentence with which `migrate` refuses; fails unless krgps gives the same reason and the process is as
 * it was.
 */
export async function refusalOf(lab: Lab, pid: number): Promise<string> {
  const { migrateOutput, psReason } = await collectRefusal(lab, pid);
  expect(migrateOutput).toBe(
    `migrate: ${pid} (${migrateOutput.split(/[()]/)[1] ?? ''}) cannot migrate: ${psReason}`,
  );
  return psReason;
}

/** The same where the target refuses, which krgps cannot know. */
export async function targetRefusalOf(lab: Lab, pid: number): Promise<string> {
  const { migrateOutput, psReason } = await collectRefusal(lab, pid);
  expect(psReason).toBe('manual only: it lacks CAN_MIGRATE');
  return migrateOutput.replace(`migrate: n2 cannot accept ${pid}: `, '');
}

// Start time and cgroup stay when nothing was tried: what is dumped gets into another cgroup. One command,
// for each costs a while.
async function collectRefusal(lab: Lab, pid: number): Promise<{ migrateOutput: string; psReason: string }> {
  const state = `cut -d' ' -f22 /proc/${pid}/stat; tail -1 /proc/${pid}/cgroup`;
  const script = `before=$(${state}); migrate ${pid} n2 2>&1; echo $?; krgps --no-headers -o cantmove -p ${pid}; [ "$before" = "$(${state})" ] && echo untouched`;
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

/** Ends a victim by its PID at home. */
export async function killFixture(lab: Lab, { pid, child }: Fixture): Promise<void> {
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  child.kill('SIGTERM');
  await child.result();
}
