// The entry point of the load-balancing demo: `npm run demo`. Add `-- --seconds S` to change the CPU time of
// each loop.
import { parseArgs } from 'node:util';
import { disableInspectorSignal } from '../../proto/inspector-signal';
import { exitCodeOf, formatRefusal, refusal } from '../../proto/errors';
import { Interrupted, interruptible } from '../interruption';
import { LabRefusal } from '../refusal';
import { demonstrate } from './demonstration';
import { openScreen } from './screen';

/**
 * With balancing off, six loops take 48 s on one CPU: long enough to observe, and short enough to watch to
 * the end.
 */
const LOOP_SECONDS = 8;

async function main(): Promise<void> {
  try {
    const loopCpuMs = readSeconds() * 1000;
    const passed = await interruptible((signal) =>
      demonstrate({ loopCpuMs }, openScreen(process.stdout), signal),
    );
    if (!passed) throw new LabRefusal(refusal('demo-loop-failed'));
  } catch (error) {
    process.exitCode = report(error);
  }
}

function readSeconds(): number {
  const text = readOption() ?? String(LOOP_SECONDS);
  const seconds = Number(text);
  if (seconds >= 0.1 && seconds <= 600) return seconds;
  throw new LabRefusal(
    refusal('lab-invalid-option', { option: '--seconds', value: text, expected: 'a number from 0.1 to 600' }),
  );
}

function readOption(): string | undefined {
  try {
    return parseArgs({ options: { seconds: { type: 'string' } } }).values.seconds;
  } catch {
    throw new LabRefusal(refusal('demo-invalid-arguments'));
  }
}

function report(error: unknown): number {
  // An aborted Node.js operation throws its own error, with the `Interrupted` error as the cause.
  const cause = error instanceof Error && error.cause instanceof Interrupted ? error.cause : error;
  const fallback = cause instanceof Interrupted ? cause.message : String(cause);
  const message = cause instanceof LabRefusal ? formatRefusal(cause.refusal) : fallback;
  process.stderr.write(`demo: ${message}\n`);
  if (cause instanceof Interrupted) return cause.exitStatus;
  return cause instanceof LabRefusal ? exitCodeOf(cause.refusal) : 1;
}

disableInspectorSignal(process);
void main();
