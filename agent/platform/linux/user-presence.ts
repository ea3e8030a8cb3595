// Whether somebody sits at this machine: has logged in and typed a short while ago, as `w` tells it, or is
// logged in on its screen. Terminals of moved programs do not count.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { attempt } from './proc/proc';

/** Who has not typed for so long, in ms, has gone for a coffee: what `w` shows as idle for minutes. */
const IDLE_THRESHOLD_MS = 5 * 60_000;
/** How often it is looked, in ms: nobody sits down and notices the work of others within the second. */
const POLL_INTERVAL_MS = 10_000;

const RECORD_BYTES = 384; // struct utmp of 64-bit Linux, utmp(5)
const LINE_OFFSET = 8;
const LINE_BYTES = 32;
const USER_PROCESS = 7;
const UTMP = '/run/utmp';
const SESSIONS = '/run/systemd/sessions';

export class UserPresence {
  private lastPollMs = -Infinity;
  private present = false;

  constructor(private readonly setting: 'auto' | 'yes' | 'no') {}

  /** `nowMs` is monotonic. */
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

/** The terminals people have logged in on, such as `tty1` and `pts/3`; `utmp` is the file of that name. */
export function loginTerminals(utmp: Buffer): string[] {
  const records = Array.from({ length: Math.floor(utmp.length / RECORD_BYTES) }, (_, index) =>
    utmp.subarray(index * RECORD_BYTES, (index + 1) * RECORD_BYTES),
  );
  return records
    .filter((record) => record.readInt16LE(0) === USER_PROCESS)
    .map((record) => cString(record.subarray(LINE_OFFSET, LINE_OFFSET + LINE_BYTES)));
}

/**
 * What systemd-logind's file of a session says: its terminal, if any, and whether somebody is at the screen
 * with it.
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
