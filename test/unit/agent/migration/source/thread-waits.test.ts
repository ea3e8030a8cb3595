// Tests how the agent runs krg-resume-wait during a rollback. A script stands in for the helper.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { resumeWaitsLocally, type ThreadWait } from '../../../../../agent/migration/source/thread-waits';
import { decodeControl } from '../../../../../agent/platform/wire/control';
import { FrameReader } from '../../../../../agent/platform/wire/frames';
import { printReply } from '../../../../helpers/fake-helper';

const EPOLL_WAIT = 232;
const directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
afterAll(() => rmSync(directory, { recursive: true }));

const waitOf = (outerPid: number): ThreadWait => ({
  ...{
    outerPid,
    tid: outerPid,
    blocked: 0n,
    asleepMs: 0,
    monotonicUs: 0,
    ip: 0n,
    sleepMs: undefined,
    restartedSyscall: undefined,
  },
  call: { number: EPOLL_WAIT, args: [3n, 0n, 1n, 60_000n] },
});

test('keeps the event loop running, and continues after the helper has failed for one process', async () => {
  const script = `#!/bin/sh
    cd ${directory}; until test -e loop-ran; do sleep 0.01; done
    test -e requests || { cat >requests; exit 1; }
    cat >>requests; ${printReply('CallRepairsDone', { hadHeldCall: false })}`;
  writeFileSync(join(directory, 'krg-resume-wait'), script, { mode: 0o755 });
  setImmediate(() => writeFileSync(join(directory, 'loop-ran'), ''));
  const pids = [100, 101];
  const waits = { threads: new Map(pids.map((pid) => [pid, waitOf(pid)])), atMs: performance.now() };
  const processes = pids.map((outerPid) => ({ outerPid, startTicks: 1, uid: 1000 }));
  await expect(resumeWaitsLocally(directory, waits, processes)).rejects.toThrow('Command failed');
  const requests = new FrameReader().push(readFileSync(join(directory, 'requests')));
  expect(requests.map(({ payload }) => decodeControl('CallRepairs', payload))).toMatchObject(
    pids.map((tid) => ({
      process: { outerPid: tid },
      reissuedCalls: [{ tid, interruptedSyscall: EPOLL_WAIT }],
    })),
  );
});
