// Detects whether a person is working at this machine, so that the scheduler can avoid sending load here. A
// person is present if a login terminal had recent input, as `w` would show, or if a graphical session is
// active. The terminals of migrated programs do not count.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { attempt } from './proc/proc';

/** A user who has not typed for this long counts as absent. */
const IDLE_THRESHOLD_MS = 5 * 60_000;
/** Polls can be rare, because a person who sits down does not notice background load within seconds. */
const POLL_INTERVAL_MS = 10_000;

const RECORD_BYTES = 384; // size of struct utmp on 64-bit Linux; see utmp(5)
const LINE_OFFSET = 8;
const LINE_BYTES = 32;
const USER_PROCESS = 7;
const UTMP = '/run/utmp';
const SESSIONS = '/run/systemd/sessions';

/** Caches the detection result. `setting` is the value of balance.interactive in krg.toml. */
export class UserPresence {
  private lastPollMs = -Infinity;
  private present = false;

  constructor(private readonly setting: 'auto' | 'yes' | 'no') {}

  /** `nowMs` is a monotonic time. */
  isPresent(nowMs: number): boolean {
    if (this.setting !== 'auto') return this.setting === 'yes';
    if (nowMs - this.lastPollMs < POLL_INTERVAL_MS) return this.present;
    this.lastPollMs = nowMs;
    this.present = detectActiveUser(Date.now());
    return this.present;
  }
}

function detectActiveUser(unixMs: number): boolean {
  const sessions = (attempt(() => readdirSync(SESSIONS)) ?? [])
    .filter((name) => !name.endsWith('.ref'))
    .map((name) => readSession(attempt(() => readFileSync(`${SESSIONS}/${name}`, 'utf8')) ?? ''));
  if (sessions.some(({ isActiveDesktop }) => isActiveDesktop)) return true;
  const terminals = new Set([
    ...loginTerminals(attempt(() => readFileSync(UTMP)) ?? Buffer.alloc(0)),
    ...sessions.map(({ terminal }) => terminal),
  ]);
  return [...terminals].some(
    (terminal) =>
      terminal !== '' &&
      unixMs - (attempt(() => statSync(`/dev/${terminal}`).atimeMs) ?? 0) < IDLE_THRESHOLD_MS,
  );
}

/** Returns the terminals of login sessions, such as `tty1` and `pts/3`, from the contents of /run/utmp. */
export function loginTerminals(utmp: Buffer): string[] {
  const records = Array.from({ length: Math.floor(utmp.length / RECORD_BYTES) }, (_, index) =>
    utmp.subarray(index * RECORD_BYTES, (index + 1) * RECORD_BYTES),
  );
  return records
    .filter((record) => record.readInt16LE(0) === USER_PROCESS)
    .map((record) => cString(record.subarray(LINE_OFFSET, LINE_OFFSET + LINE_BYTES)));
}

/**
 * Parses a session file of systemd-logind. Returns the session's terminal (empty if none), and whether the
 * session is a user's graphical session that is active, unlocked and not idle.
 */
export function readSession(text: string): { readonly terminal: string; readonly isActiveDesktop: boolean } {
  const values = new Map(
    text.split('\n').map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]),
  );
  const isGraphical = ['x11', 'wayland', 'mir'].includes(values.get('TYPE') ?? '');
  const isActiveUser =
    values.get('CLASS') === 'user' &&
    values.get('ACTIVE') === '1' &&
    values.get('LOCKED_HINT') !== '1' &&
    values.get('IDLE_HINT') !== '1';
  return { terminal: values.get('TTY') ?? '', isActiveDesktop: isGraphical && isActiveUser };
}

function cString(bytes: Buffer): string {
  const end = bytes.indexOf(0);
  return bytes.toString('latin1', 0, end < 0 ? bytes.length : end);
}
