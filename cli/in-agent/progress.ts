// Shows the progress of a long operation on the terminal's status line (`Terminal.showStatus`). All commands
// that may take long use this module, whether they run inside the agent or in their own process.
//
// This is the only file of the folder that uses a clock and timers. They are safe inside the agent, because
// the timer ends with the operation.
/* oxlint-disable no-restricted-globals */
import { addSample, formatProgress, type Progress, type ProgressSample } from '../format/progress-line';
import type { LocalAgent } from './agent-client';
import type { Terminal } from './command';

const START_DELAY_MS = 1000; // a shorter operation shows nothing
const REFRESH_INTERVAL_MS = 500;

/**
 * Waits for `operation` and returns its result. Meanwhile, calls `measure` twice a second and shows the
 * result. The line is erased before this function returns. Without a status line, `measure` is never called.
 */
export async function withProgress<T>(
  { showStatus }: Pick<Terminal, 'showStatus'>,
  measure: () => Progress | Promise<Progress>,
  operation: Promise<T>,
): Promise<T> {
  if (showStatus === undefined) return operation;
  const startMs = performance.now();
  let samples: ProgressSample[] = [];
  let isRunning = true;
  const refresh = async (): Promise<void> => {
    const progress = await measure();
    if (!isRunning) return;
    samples = addSample(samples, { ...progress, elapsedMs: performance.now() - startMs });
    showStatus(formatProgress(samples));
    timer = refreshAfter(REFRESH_INTERVAL_MS);
  };
  // A failed measurement ends the display, but must not fail the operation.
  const refreshAfter = (ms: number): NodeJS.Timeout =>
    setTimeout(() => void refresh().catch(() => undefined), ms);
  let timer = refreshAfter(START_DELAY_MS);
  try {
    return await operation;
  } finally {
    isRunning = false;
    clearTimeout(timer);
    if (samples.length > 0) showStatus('');
  }
}

/** Queries the agent for the progress of the migration or checkpoint of a process. `action` starts the line. */
export async function treeProgress(agent: LocalAgent, pid: number, action: string): Promise<Progress> {
  const reply = await agent.progress(pid);
  if (!reply.ok || reply.value.phase === '') return { text: action };
  const { phase, doneBytes, totalBytes } = reply.value;
  return { text: `${action}: ${phase}`, doneBytes, totalBytes };
}

/** Returns whether a command line permits a status line. With --json, the reader is a program. */
export function permitsStatusLine(argv: readonly string[]): boolean {
  return !argv.includes('--json');
}
