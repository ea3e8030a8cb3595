// Failpoints: files that make an agent fail, wait or start another program at a named point.
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Failpoints } from '../../../../../agent/platform/daemon/failpoints';

let runDir: string;
const file = (name: string): string => join(runDir, 'failpoints', name);

beforeEach(() => {
  runDir = mkdtempSync(join(tmpdir(), 'krg-failpoints-'));
});

afterEach(() => {
  rmSync(runDir, { recursive: true, force: true });
});

test('a point without a file does nothing', async () => {
  await expect(new Failpoints(runDir, true).trigger('home-committed')).resolves.toBeUndefined();
});

test('a point that shall fail throws its name', async () => {
  const failpoints = new Failpoints(runDir, true);
  writeFileSync(file('target-paused'), 'fail\n');
  await expect(failpoints.trigger('target-paused')).rejects.toThrow('failpoint target-paused');
  await expect(failpoints.trigger('target-resuming')).resolves.toBeUndefined();
});

test('a point that shall pause says that it was reached, and goes on when its file goes', async () => {
  const failpoints = new Failpoints(runDir, true);
  writeFileSync(file('source-sent'), 'pause');
  let passed = false;
  const passing = failpoints.trigger('source-sent').then(() => (passed = true));
  while (!existsSync(file('source-sent.reached'))) await delay(5);
  expect(passed).toBe(false);
  rmSync(file('source-sent'));
  await passing;
  expect(existsSync(file('source-sent.reached'))).toBe(false);
});

test('without the switch nothing is armed, whatever files there are', async () => {
  const failpoints = new Failpoints(runDir, true);
  writeFileSync(file('home-done'), 'fail');
  writeFileSync(file('criu-dump'), 'CRIU_FAULT=1');
  await expect(failpoints.trigger('home-done')).rejects.toThrow();
  const disabled = new Failpoints(runDir, false);
  await expect(disabled.trigger('home-done')).resolves.toBeUndefined();
  expect(disabled.command('criu-dump', '/criu')).toEqual(['/criu']);
});

test('a program gets the environment of its file, or is another one', () => {
  const failpoints = new Failpoints(runDir, true);
  expect(failpoints.command('criu-restore', '/criu')).toEqual(['/criu']);
  writeFileSync(file('criu-restore'), 'CRIU_FAULT=5 A=b\n');
  expect(failpoints.command('criu-restore', '/criu')).toEqual([
    '/usr/bin/env',
    'CRIU_FAULT=5',
    'A=b',
    '/criu',
  ]);
  writeFileSync(file('krg-inject'), 'KRG_INJECT_COMMAND=/tmp/mine');
  expect(failpoints.command('krg-inject', '/inject')).toEqual(['/tmp/mine']);
});
