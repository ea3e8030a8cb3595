// Tests failpoints: files that make an agent fail, pause or run a different command at a named step.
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

test('does nothing at a failpoint without a file', async () => {
  await expect(new Failpoints(runDir, true).trigger('home-committed')).resolves.toBeUndefined();
});

test('throws an error with the name of a failpoint that is set to fail', async () => {
  const failpoints = new Failpoints(runDir, true);
  writeFileSync(file('target-paused'), 'fail\n');
  await expect(failpoints.trigger('target-paused')).rejects.toThrow('failpoint target-paused');
  await expect(failpoints.trigger('target-resuming')).resolves.toBeUndefined();
});

test('reports reaching a failpoint that is set to pause, and continues when the file is removed', async () => {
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

test('ignores all files if failpoints are disabled', async () => {
  const failpoints = new Failpoints(runDir, true);
  writeFileSync(file('home-done'), 'fail');
  writeFileSync(file('criu-dump'), 'CRIU_FAULT=1');
  await expect(failpoints.trigger('home-done')).rejects.toThrow();
  const disabled = new Failpoints(runDir, false);
  await expect(disabled.trigger('home-done')).resolves.toBeUndefined();
  expect(disabled.command('criu-dump', '/criu')).toEqual(['/criu']);
});

test('adds the environment from the file to a command, or replaces the command', () => {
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
