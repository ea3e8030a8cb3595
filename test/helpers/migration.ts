// What every migration test asks of a lab: where is it, move it there, which PID is it.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ProcessList__Output, MigrateReply__Output, Result } from '../../proto';
import { formatRefusal, type Refusal } from '../../proto/errors';
import { eventually } from './eventually';
import type { Lab } from './lab';
import { callAgent } from './node-client';
import { scratchDirectory } from './scratch';

export { eventually, scratchDirectory };

/** A command that says on which node of a lab it runs; the host name is its home's wherever that is. */
export const PRINT_NODE = 'readlink /run/krg/node';

const MAX_ATTEMPTS = 3; // an agent may have got no CPU for the two seconds in which it should answer

/** The node where a process runs, such as `n2`; empty when there is no such process. */
export async function locateProcess(lab: Lab, pid: number, from = 'n1'): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    const { processes, unreachable } = await listProcesses(lab, from, [pid]);
    const [process] = processes;
    if (process !== undefined) return `n${process.node}`;
    if (unreachable.length === 0 || attempt === MAX_ATTEMPTS) return '';
  }
}

// Until it has become its command it is krgrun, and one that begins on another node is a move to there.
function isStillLaunching(pid: number, { code, message }: Refusal): boolean {
  if (code === 'criu-dump-failed' || code === 'criu-restore-failed') return false;
  return code === 'migration-in-progress' || message.includes(`${pid} (krgrun)`);
}

/**
 * Moves a process and fails the test with the agent's own sentence if it does not move. One that krgrun has
 * just begun is waited for.
 */
export async function migrateTo(lab: Lab, pid: number, target: string, from = 'n1'): Promise<void> {
  const done = await eventually(
    () => tryMigrate(lab, pid, target, from),
    (result) => result.ok || !isStillLaunching(pid, result.error),
  );
  if (!done.ok) throw new Error(`migrate ${pid} ${target}: ${formatRefusal(done.error)}`);
}

/** Moves a process, as migrate(1) asks for it; the refusal when it did not move. */
export async function tryMigrate(
  lab: Lab,
  pid: number,
  target: string,
  from = 'n1',
): Promise<Result<MigrateReply__Output>> {
  const request = { pid, target, reason: 'requested by a test', automatic: false, awaitMemory: false };
  return callAgent(lab, from, (agent) => agent.migrate(request));
}

async function listProcesses(
  lab: Lab,
  from: string,
  pids: number[],
): Promise<Pick<ProcessList__Output, 'processes' | 'unreachable'>> {
  const list = await callAgent(lab, from, (agent) =>
    agent.listProcesses({ pids, withReasons: false, node: 0 }),
  );
  return list.ok ? list.value : { processes: [], unreachable: [] };
}

/** PID of the one process in the cluster whose name is `comm`, waiting for it to appear. */
export async function pidOf(lab: Lab, comm: string, from = 'n1'): Promise<number> {
  const list = async (): Promise<number[]> =>
    (await listProcesses(lab, from, [])).processes
      .filter((process) => process.comm === comm)
      .map(({ pid }) => pid);
  const found = await eventually(list, (pids) => pids.length === 1);
  return found[0] ?? 0;
}

/** Compiles one of test/fixtures/*.c and returns the path of the program. */
export function compileFixture(name: string, directory: string): string {
  const program = join(directory, name);
  execFileSync('gcc', [
    '-O1',
    '-Wall',
    '-Wextra',
    '-Werror',
    '-pthread',
    '-o',
    program,
    join(__dirname, '..', 'fixtures', `${name}.c`),
  ]);
  return program;
}

/** What a file says, without its last line end, once it has one. */
export async function waitForFileLine(path: string): Promise<string> {
  return (
    await eventually(
      () => Promise.resolve(readFileOrEmpty(path)),
      (text) => text.endsWith('\n'),
    )
  ).trim();
}

/** What a file says; empty when there is none. */
export function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // not written yet
  }
}
