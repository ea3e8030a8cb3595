// Tests the fallback of remote exec in which the agent migrates the waiting krgrun process itself and then
// signals the outcome. By that time, the process may have executed a different program.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { PreExecMigrations } from '../../../../../agent/scheduling/remote-exec/pre-exec-migrations';

test('migrates with the permissions of the caller, and does not signal a program that has replaced krgrun', async () => {
  const state = mkdtempSync(join(tmpdir(), 'krg-moves-'));
  const program = spawn('sleep', ['100']);
  const { pid = 0 } = program;
  const migrateAs = jest.fn(() =>
    Promise.resolve({ kind: 'not-permitted', message: 'not the owner' } as const),
  );
  const migrations = new PreExecMigrations(
    { config: { paths: { state } } } as never,
    { migrateAs },
    {} as never,
    () => false,
  );
  let hangUp = (): void => undefined;
  const client = { onceClosed: (callback: () => void) => void (hangUp = callback), end: () => undefined };
  const request = {
    pid: 65_700,
    locked: false,
    nodeFiles: true,
    nodeNetwork: true,
    caller: { uid: 1000, gid: 100, pid },
  };
  migrations.start(client as never, request, { outerPid: pid, stat: readStat(pid) } as never, 'n2');
  hangUp();
  await new Promise((resolve) => setTimeout(resolve, 50));
  expect(migrateAs).toHaveBeenCalledWith({ uid: 1000, gid: 100, pid: 0 }, 65_700, 'n2', 'krgrun', {
    force: true,
    nodeFiles: true,
    nodeNetwork: true,
  });
  expect(readStat(pid)?.comm).toBe('sleep');
  expect([program.exitCode, program.signalCode]).toEqual([null, null]);
  program.kill();
  rmSync(state, { recursive: true });
});
