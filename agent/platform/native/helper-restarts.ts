// Logs the crashes of one of the agent's helper programs, and spaces out the restarts with exponential backoff.
import type { Logger } from '../daemon/log';

/** The part of the logger that reports crashes. */
export type CrashLog = Pick<Logger, 'error'>;

const FIRST_DELAY_MS = 50;
const DEFAULT_MAX_DELAY_MS = 2000;
/** A helper that runs this long after its restart has recovered, and its next crash counts as the first. */
const RECOVERY_MS = 10_000;

/** Returns the delay before a restart: none after the first crash in a row, and then doubling. */
export function restartDelayMs(crashes: number, maxDelayMs: number): number {
  return crashes <= 1 ? 0 : Math.min(maxDelayMs, FIRST_DELAY_MS * 2 ** (crashes - 2));
}

export class HelperRestarts {
  private crashes = 0;
  private restartAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly program: string,
    private readonly log: CrashLog | undefined,
    private readonly maxDelayMs = DEFAULT_MAX_DELAY_MS,
  ) {}

  /** Logs a crash or a failed start, and returns the delay in milliseconds before the next start. */
  recordCrash(reason: string, nowMs = performance.now()): number {
    this.crashes = nowMs - this.restartAtMs > RECOVERY_MS ? 1 : this.crashes + 1;
    const delayMs = restartDelayMs(this.crashes, this.maxDelayMs);
    this.restartAtMs = nowMs + delayMs;
    this.log?.error({ error: reason, delayMs }, `restarting ${this.program}`);
    return delayMs;
  }

  /** The time until the next start is due, for a helper that starts on demand. */
  get remainingMs(): number {
    return Math.max(0, this.restartAtMs - performance.now());
  }
}

/** Describes the end of a child process from the arguments of its 'exit' event. */
export function describeExit(code: number | null, signal: string | null): string {
  return signal === null ? `exited with status ${code}` : `killed by ${signal}`;
}
