// Detects whether a person is working at this machine, so that the scheduler can avoid sending load here. A
// person is present if a login terminal had recent input, as `w` would show, or if a graphical session is
// neither idle nor locked. The terminals of migrated programs do not count.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { execFile } from './child-process';
import { attempt } from './proc/proc';

/** A user who has not typed for this long counts as absent. */
const IDLE_THRESHOLD_MS = 5 * 60_000;
/** Polls can be rare, because a person who sits down does not notice background load within seconds. */
const POLL_INTERVAL_MS = 10_000;
const LOGINCTL_TIMEOUT_MS = 2000;

const RECORD_BYTES = 384; // size of struct utmp on 64-bit Linux; see utmp(5)
const LINE_OFFSET = 8;
const LINE_BYTES = 32;
const USER_PROCESS = 7;
const UTMP = '/run/utmp';
const SESSIONS = '/run/systemd/sessions';
// A user can make ttyname(3) in logind or su return a path such as /dev/shm/link. The lookup of such a path could
// wait forever for the user's file system.
const TERMINAL_NAME = /^(\w+|pts\/\d+)$/;

/** Caches the detection result. `setting` is the value of balance.interactive in krg.toml. */
export class UserPresence {
  private lastPollMs = -Infinity;
  private polling = Promise.resolve();
  private inputAtMs: number | undefined;

  constructor(private readonly setting: 'auto' | 'yes' | 'no') {}

  /** Returns the result of the last finished poll. `nowMs` is a monotonic time. */
  isPresent(nowMs: number): boolean {
    if (this.setting !== 'auto') return this.setting === 'yes';
    void this.lastInputMs(nowMs, POLL_INTERVAL_MS);
    return Date.now() - (this.inputAtMs ?? -Infinity) < IDLE_THRESHOLD_MS;
  }

  /**
   * Returns the Unix time at which a user last typed or used the desktop, or undefined if nobody is logged in.
   * Polls unless the last poll is younger than `maxAgeMs`. Never rejects.
   */
  async lastInputMs(nowMs: number, maxAgeMs: number): Promise<number | undefined> {
    if (this.setting !== 'auto') return this.setting === 'yes' ? Date.now() : undefined;
    if (nowMs - this.lastPollMs >= maxAgeMs) {
      this.lastPollMs = nowMs;
      this.polling = detectLastInput().then((atMs) => void (this.inputAtMs = atMs));
    }
    await this.polling;
    return this.inputAtMs;
  }
}

async function detectLastInput(): Promise<number | undefined> {
  const sessions = (attempt(() => readdirSync(SESSIONS)) ?? [])
    .filter((id) => !id.endsWith('.ref'))
    .map((id) => ({ id, ...readSession(attempt(() => readFileSync(`${SESSIONS}/${id}`, 'utf8')) ?? '') }));
  const desktops = sessions.filter(({ isActiveDesktop }) => isActiveDesktop).map(({ id }) => id);
  if (desktops.length > 0 && (await isAnyDesktopInUse(desktops))) return Date.now();
  const terminals = new Set([
    ...loginTerminals(attempt(() => readFileSync(UTMP)) ?? Buffer.alloc(0)),
    ...sessions.map(({ terminal }) => terminal),
  ]);
  const times = [...terminals]
    .filter((name) => TERMINAL_NAME.test(name))
    .flatMap((name) => attempt(() => statSync(`/dev/${name}`).atimeMs) ?? []);
  return times.length === 0 ? undefined : times.reduce((latest, time) => Math.max(latest, time));
}

// logind keeps the hints only in memory, and not in the session files. Without an answer, the desktop counts as
// in use.
function isAnyDesktopInUse(ids: readonly string[]): Promise<boolean> {
  const query = ['show-session', '--property=IdleHint', '--property=LockedHint', '--', ...ids];
  return execFile('loginctl', query, { timeout: LOGINCTL_TIMEOUT_MS }).then(
    ({ stdout }) => hasSessionInUse(stdout),
    () => true,
  );
}

/** Returns whether the output of `loginctl show-session` has a session that is neither idle nor locked. */
export function hasSessionInUse(output: string): boolean {
  return output
    .trim()
    .split('\n\n')
    .some((session) => !/^(Idle|Locked)Hint=yes$/m.test(session));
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
 * session is a user's graphical session in the foreground of its seat.
 */
export function readSession(text: string): { readonly terminal: string; readonly isActiveDesktop: boolean } {
  const values = new Map(
    text.split('\n').map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]),
  );
  const isGraphical = ['x11', 'wayland', 'mir'].includes(values.get('TYPE') ?? '');
  const isActiveUser = values.get('CLASS') === 'user' && values.get('ACTIVE') === '1';
  return { terminal: values.get('TTY') ?? '', isActiveDesktop: isGraphical && isActiveUser };
}

function cString(bytes: Buffer): string {
  const end = bytes.indexOf(0);
  return bytes.toString('latin1', 0, end < 0 ? bytes.length : end);
}
