// Tests krg-precopy without an agent. To track writes to a process's memory, krg-precopy briefly takes
// control of the process with ptrace. The process must recover on its own if krg-precopy is killed at any
// point.
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { once } from 'node:events';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { PrecopyHelper } from '../../agent/platform/criu/precopy-helper';
import { eventually } from '../helpers/eventually';
import { readStat } from '../../agent/platform/linux/proc/proc';

const PRECOPY = join(__dirname, '../../native/build/krg-precopy');
const KILLS = 25;
const STEP_MS = 0.1;
// Three states of the traced process: in a system call that fails with EINTR when interrupted, in a system
// call that the kernel restarts, and in user space.
const PROGRAMS = {
  epoll: 'import select; e = select.epoll(); print(1, flush=True)\nwhile True: assert e.poll(30) == []',
  sleep: 'import time; print(1, flush=True)\nwhile True: time.sleep(30)',
  busy: 'n = 0; print(1, flush=True)\nwhile True: n = (n + 1) * 3 % 1000003',
};

test.each(Object.entries(PROGRAMS))(
  'leaves the traced process intact when krg-precopy is killed (%s)',
  async (_, program) => {
    const directory = mkdtempSync(join(tmpdir(), 'krg-precopy-'));
    const fixture = spawn('python3', ['-c', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const pid = fixture.pid ?? 0;
    const status = (): string[] | null =>
      readFileSync(`/proc/${pid}/status`, 'latin1').match(/^(State:\t[^T]|SigBlk|TracerPid).*$/gm);
    try {
      await once(fixture.stdout, 'data');
      const snapshot = (): string =>
        JSON.stringify({ status: status()?.slice(1), descriptors: readdirSync(`/proc/${pid}/fd`) });
      const before = snapshot();
      const request = encodeControl('PrecopyProcess', {
        pid,
        outerPid: pid,
        tid: pid,
        asleepMs: 0,
        startTicks: readStat(pid)?.startTicks ?? 0,
        uid: 0,
      });
      const done = encodeFrame(FRAME.precopyDone, encodeControl('PrecopyDone', { bytes: 0 }));
      for (let kill = 0; kill <= KILLS; kill++) {
        const precopy = spawn(PRECOPY, [directory, join(directory, 'skip')], {
          stdio: ['pipe', 'pipe', 'ignore'],
        });
        const ended = once(precopy, 'exit');
        precopy.stdin.write(encodeFrame(FRAME.precopyProcess, request));
        if (kill === KILLS) expect(await once(precopy.stdout, 'data')).toEqual([done]);
        else for (const startMs = performance.now(); performance.now() < startMs + kill * STEP_MS;);
        precopy.kill('SIGKILL');
        await ended;
      }
      expect(fixture.exitCode ?? fixture.signalCode).toBeNull();
      await eventually(
        // Poll, because the process restores its own state only when the kernel next runs the process.
        () => Promise.resolve(snapshot()),
        (current) => current === before,
      );
    } finally {
      fixture.kill('SIGKILL');
      rmSync(directory, { recursive: true });
    }
  },
);

test.each([
  ['O_RDONLY | os.O_DIRECT', /descriptor 3 has O_DIRECT/],
  ['O_WRONLY | os.O_DIRECT', /^copied$/],
  ['O_RDONLY', /^copied$/],
])('fails a round only if a descriptor allows direct reads (%s)', async (flags, outcome) => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-precopy-'));
  const program = `import os; os.open('file', os.O_CREAT | os.${flags})\n${PROGRAMS.sleep}`;
  const fixture = spawn('python3', ['-c', program], { cwd: directory, stdio: ['ignore', 'pipe', 'inherit'] });
  const pid = fixture.pid ?? 0;
  try {
    await once(fixture.stdout, 'data');
    const startTicks = readStat(pid)?.startTicks ?? 0;
    const helper = await PrecopyHelper.start(
      { nativeDirectory: dirname(PRECOPY) },
      [{ pid, outerPid: pid, startTicks, uid: 0, thread: { tid: pid, asleepMs: 0 } }],
      { directory, skipFile: join(directory, 'skip') },
    );
    const result = await helper.copyRound().then(() => 'copied', String);
    await helper.stop();
    expect(result).toMatch(outcome);
  } finally {
    fixture.kill('SIGKILL');
    rmSync(directory, { recursive: true });
  }
});
