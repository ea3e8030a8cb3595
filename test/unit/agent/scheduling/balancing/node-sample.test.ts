// Tests the measurements that a node provides to the scheduler besides its load: CPU speed, the presence of
// an interactive user, and process I/O.
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  calibrate,
  speedFromRoundMs,
  REFERENCE_ROUND_MS,
} from '../../../../../agent/scheduling/balancing/cpu-benchmark';
import {
  hasSessionInUse,
  loginTerminals,
  UserPresence,
  readSession,
} from '../../../../../agent/platform/linux/user-presence';
import { readIoBytes } from '../../../../../agent/platform/linux/proc/threads';

test('benchmarks each CPU model once and uses the fastest round', () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'krg-calibration-'));
  let rounds = 0;
  const measure = (): number => [50, 24, 30][rounds++ % 3] ?? 0;
  try {
    expect(calibrate(stateDir, 'a slow CPU', measure)).toEqual({
      speed: 0.5,
      reason: 'measured on a slow CPU',
    });
    const roundsAfterFirstRun = rounds;
    expect(calibrate(stateDir, 'a slow CPU', measure).speed).toBe(0.5);
    expect(rounds).toBe(roundsAfterFirstRun);
    expect(calibrate(stateDir, 'another CPU', () => REFERENCE_ROUND_MS / 2).speed).toBe(2);
    expect(calibrate(stateDir, 'another CPU', measure).speed).toBe(2);
  } finally {
    rmSync(stateDir, { recursive: true });
  }
});

test('never yields an infinite speed from coarse CPU time accounting or from a stored result', () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'krg-calibration-'));
  let rounds = 0;
  const measureCoarsely = (): number => (rounds++ % 3 === 0 ? 3 * REFERENCE_ROUND_MS : 0);
  try {
    expect(calibrate(stateDir, 'a CPU', () => 0).speed).toBe(1);
    expect(calibrate(stateDir, 'a CPU', measureCoarsely).speed).toBe(1);
    const [file = ''] = readdirSync(join(stateDir, 'speed'));
    writeFileSync(join(stateDir, 'speed', file), JSON.stringify({ model: 'a CPU', speed: null }));
    expect(calibrate(stateDir, 'a CPU', () => REFERENCE_ROUND_MS / 2).speed).toBe(2);
  } finally {
    rmSync(stateDir, { recursive: true });
  }
});

test('measures a positive speed on this machine', () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'krg-calibration-'));
  try {
    expect(calibrate(stateDir).speed).toBeGreaterThan(0);
  } finally {
    rmSync(stateDir, { recursive: true });
  }
  expect(speedFromRoundMs(1e9)).toBe(0.01); // never 0, because the speed is used as a divisor
});

test('counts only login records in utmp', () => {
  const utmpRecord = (type: number, line: string): Buffer => {
    const bytes = Buffer.alloc(384);
    bytes.writeInt16LE(type, 0);
    bytes.write(line, 8, 'latin1');
    return bytes;
  };
  expect(
    loginTerminals(
      Buffer.concat([
        utmpRecord(2, '~'),
        utmpRecord(6, 'tty2'),
        utmpRecord(7, 'tty1'),
        utmpRecord(7, 'pts/3'),
        utmpRecord(8, 'pts/4'),
      ]),
    ),
  ).toEqual(['tty1', 'pts/3']);
  expect(loginTerminals(Buffer.alloc(0))).toEqual([]);
});

test('counts an active desktop session, but not a locked, idle or greeter session', () => {
  const graphicalSession = 'UID=1000\nACTIVE=1\nTYPE=wayland\nCLASS=user\nSEAT=seat0\n';
  expect(readSession(graphicalSession)).toEqual({ terminal: '', isActiveDesktop: true });
  expect(hasSessionInUse('IdleHint=no\nLockedHint=yes\n\nIdleHint=yes\nLockedHint=no\n')).toBe(false);
  expect(hasSessionInUse('IdleHint=yes\nLockedHint=no\n\nIdleHint=no\nLockedHint=no\n')).toBe(true);
  expect(readSession(graphicalSession.replace('CLASS=user', 'CLASS=greeter')).isActiveDesktop).toBe(false);
  expect(readSession('ACTIVE=1\nTYPE=tty\nCLASS=user\nTTY=pts/0\n')).toEqual({
    terminal: 'pts/0',
    isActiveDesktop: false,
  });
});

test('lets the configuration override the detection of an interactive user', () => {
  expect(new UserPresence('yes').isPresent(0)).toBe(true);
  expect(new UserPresence('no').isPresent(0)).toBe(false);
});

test('reads the I/O byte count of a live process, and none for a missing process', () => {
  expect(readIoBytes(process.pid)).toBeGreaterThan(0);
  expect(readIoBytes(2 ** 22 + 1)).toBeUndefined();
});
