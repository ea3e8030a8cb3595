// What every test of refusals does: starts something that cannot move, asks, and sees that the answer is the
// same everywhere and that nothing was touched.
import type { Lab } from './lab';
import { eventually } from './migration';
import type { Running } from './running';

export interface Victim {
  readonly pid: number;
  readonly child: Running;
}

/** Starts a command in n1 that prints "ready PID" when it is as it shall be. */
export async function startVictim(lab: Lab, argv: readonly string[]): Promise<Victim> {
  const child = lab.spawn('n1', argv);
  const text = await eventually(
    () => Promise.resolve(child.stdout + child.stderr),
    (said) => /^ready \d+$/m.test(said) || child.stderr !== '',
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
  const { said, shown } = await bothAnswers(lab, pid);
  expect(said).toBe(`migrate: ${pid} (${said.split(/[()]/)[1] ?? ''}) cannot migrate: ${shown}`);
  return shown;
}

/** The same where the target refuses, which krgps cannot know. */
export async function targetsRefusalOf(lab: Lab, pid: number): Promise<string> {
  const { said, shown } = await bothAnswers(lab, pid);
  expect(shown).toBe('not by itself: it has not CAN_MIGRATE');
  return said.replace(`migrate: n2 cannot accept ${pid}: `, '');
}

// Start time and cgroup stay when nothing was tried: what is dumped gets into another cgroup. One command,
// for each costs a while.
async function bothAnswers(lab: Lab, pid: number): Promise<{ said: string; shown: string }> {
  const state = `cut -d' ' -f22 /proc/${pid}/stat; tail -1 /proc/${pid}/cgroup`;
  const script = `before=$(${state}); migrate ${pid} n2 2>&1; echo $?; krgps --no-headers -o cantmove -p ${pid}; [ "$before" = "$(${state})" ] && echo untouched`;
  const [said = '', code, shown = '', untouched] = (await lab.output('n1', ['bash', '-c', script])).split(
    '\n',
  );
  expect({ said, code, untouched }).toEqual({ said, code: '1', untouched: 'untouched' });
  return { said, shown: shown.trim() };
}

/** Ends a victim by its PID at home. */
export async function endVictim(lab: Lab, { pid, child }: Victim): Promise<void> {
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  child.kill('SIGTERM');
  await child.result();
}
