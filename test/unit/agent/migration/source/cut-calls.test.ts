// Tests how the agent runs krg-resume-wait after a freeze. A script stands in for the helper.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { continueCutCalls } from '../../../../../agent/migration/source/cut-calls';
import { printReply } from '../../../../helpers/fake-helper';

// Every thread is blocked in writev(2).
jest.mock('../../../../../agent/platform/linux/proc/threads', () => ({
  FrozenSyscallReader: jest.fn(() => ({ read: () => ({ number: 20, args: [] }) })),
  readVoluntarySwitches: () => 0,
}));

const nativeDirectory = mkdtempSync(join(tmpdir(), 'krg-cut-calls-'));
afterAll(() => rmSync(nativeDirectory, { recursive: true }));

test.each([
  ['does not finish', 'exec sleep 1000', 100, true],
  ['gives up on a thread', 'exit 124', 15_000, true],
  ['finishes', printReply('CallRepairsDone', { hadHeldCall: false }), 15_000, false],
])('reports whether the time ran out if the helper %s', async (_title, script, timeoutMs, hasTimedOut) => {
  writeFileSync(join(nativeDirectory, 'krg-resume-wait'), `#!/bin/sh\n${script}`, { mode: 0o755 });
  const agent = { nativeDirectory, journal: { add: jest.fn() }, sleepTimes: { asleepMs: () => 0 } };
  const root = { outerPid: process.pid, uid: 1000, kind: 'local', stat: { startTicks: 1 } };
  expect(await continueCutCalls(agent as never, [root as never], timeoutMs)).toMatchObject({ hasTimedOut });
  expect(agent.journal.add).toHaveBeenCalledTimes(Number(hasTimedOut));
});
