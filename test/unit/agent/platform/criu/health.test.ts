// Tests the decision whether a node may use its CRIU: the version range, the cache of the self-test's result,
// and recovery after a failure. The real self-test runs in test/cluster/preflight/refusals-target.test.ts.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CriuHealth, RETRY_MS } from '../../../../../agent/platform/criu/health';

let directory: string;
let journalLines: string[];
let selfTest: jest.Mock<Promise<string | undefined>, []>;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-health-'));
  journalLines = [];
  selfTest = jest.fn(() => Promise.resolve<string | undefined>(undefined));
});
afterEach(() => rmSync(directory, { recursive: true }));

function installCriu(script: string): void {
  writeFileSync(join(directory, 'criu'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

function startAgent(allowUntested = false): CriuHealth {
  return new CriuHealth({
    settings: { command: join(directory, 'criu'), allow_untested: allowUntested },
    range: { min: '4.2', below: '4.3' },
    nativeDirectory: directory,
    cacheFile: join(directory, 'cache'),
    journal: { add: (kind, text) => void journalLines.push(`${kind}: ${text}`) },
    selfTest,
    onChange: () => undefined,
  });
}

test.each([
  ['3.17.1', 'criu-untested'],
  ['4.1.1', 'criu-untested'],
  ['4.2', undefined],
  ['4.2.10', undefined],
  ['4.3', 'criu-untested'],
  ['4.20', 'criu-untested'],
  ['5.0', 'criu-untested'],
])('CRIU %s has the obstacle %s', async (version, code) => {
  installCriu(`echo Version: ${version}`);
  expect((await startAgent().check()).obstacle?.code).toBe(code);
});

test('allow_untested lifts the version range, but not the self-test', async () => {
  installCriu('echo Version: 5.0');
  selfTest.mockResolvedValueOnce('the dump failed');
  expect((await startAgent(true).check()).obstacle?.code).toBe('criu-self-test-failed');
  expect(await startAgent(true).check()).toEqual({ version: '5.0', obstacle: undefined });
  expect((await startAgent(false).check()).obstacle?.code).toBe('criu-untested');
});

test('runs the self-test once for concurrent callers and later agents, until CRIU or krg changes', async () => {
  installCriu('echo Version: 4.2');
  const health = startAgent();
  await Promise.all([health.check(), health.check()]);
  await startAgent().check();
  expect(selfTest).toHaveBeenCalledTimes(1);
  installCriu('echo Version: 4.2.1');
  expect((await health.check()).version).toBe('4.2.1');
  writeFileSync(join(directory, 'krg-skip.so'), 'a new build');
  await health.check();
  expect(selfTest).toHaveBeenCalledTimes(3);
});

test('retries a failed CRIU version query only after a minute', async () => {
  installCriu(`cat ${directory}/answer`);
  const health = startAgent();
  expect((await health.check(0)).obstacle?.code).toBe('criu-unavailable');
  writeFileSync(join(directory, 'answer'), 'Version: 4.2.1\n');
  expect((await health.check(59_000)).obstacle?.code).toBe('criu-unavailable');
  expect(await health.check(60_000)).toEqual({ version: '4.2.1', obstacle: undefined });
});

test('repeats a failed self-test, and logs only changes of the result', async () => {
  installCriu('echo Version: 4.2');
  selfTest.mockResolvedValueOnce('no space').mockResolvedValueOnce('no space');
  const health = startAgent();
  for (const round of [0, 1, 2]) await health.check(round * RETRY_MS);
  expect(journalLines).toEqual([
    expect.stringMatching(/^error: this node neither sends nor accepts migrations: .*self-test: no space/),
    'note: CRIU 4.2 passed the self-test',
  ]);
});
