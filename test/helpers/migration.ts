// Helpers that most migration tests need: locating, migrating and finding processes in a lab (a virtual test
// cluster), and compiling fixtures.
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

/**
 * A command that prints the lab node on which it runs. `hostname` would not work, because a migrated process
 * sees the host name of its home node.
 */
export const PRINT_NODE = 'readlink /run/krg/node';

/**
 * Returns a shell command that waits until the process `pid`, by default the latest background job, has
 * executed the program `comm`. Until then, the process is a copy of its parent or a wrapper such as setsid.
 */
export function untilExecuted(comm: string, pid: number | string = '$!'): string {
  return `until grep -qx ${comm} /proc/${pid}/comm; do sleep 0.05; done`;
}

/**
 * Returns a shell expression for the PID of one half of the shim of a running guest, for use on the guest's node.
 * Several processes have the shim's command line: its helpers, and for a moment the shim of an aborted attempt.
 */
export function shimPidOf(guest: number | string, half: 'monitor' | 'relay'): string {
  const columns = `ps -C krg-shim-relay --sort=start_time -ww -o ${half === 'relay' ? 'pid' : 'ppid'}=,args=`;
  return `$(${columns} | awk '$3 == ${guest} { found = $1 } END { print found }')`;
}

/**
 * Waits until the remote node of a job from n1 has accepted the job's lease, which happens shortly after the job's
 * first checkpoint. If the node fails earlier, the failover takes twice `limits.remote_timeout_s`.
 */
export async function waitForLease(lab: Lab, pid: number | string, timeoutMs = 60_000): Promise<void> {
  await eventually(
    () => lab.output('n1', ['sh', '-c', `cat /run/krg/state/homes/${pid}.json || :`], { cwd: '/' }),
    (record) => record.includes('"leasedGeneration"'),
    timeoutMs,
  );
}

const MAX_ATTEMPTS = 3; // on a busy machine, an agent can miss its 2 s deadline for a reply

/**
 * Returns the node on which a process runs, such as `n2`, or an empty string if the agent on `from` does not
 * list the process, because the process does not exist or an agent does not reply.
 */
export async function locateProcess(lab: Lab, pid: number, from = 'n1'): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    const { processes, unreachable } = await listProcesses(lab, from, [pid]);
    const [process] = processes;
    if (process !== undefined) return `n${process.node}`;
    if (unreachable.length === 0 || attempt === MAX_ATTEMPTS) return '';
  }
}

// Returns whether a refusal only means that krgrun is still launching the program. Until krgrun executes the
// program, the process is named krgrun, and a launch on another node counts as a migration in progress.
function isStillLaunching(pid: number, { code, message }: Refusal): boolean {
  if (code === 'criu-dump-failed' || code === 'criu-restore-failed') return false;
  return code === 'migration-in-progress' || message.includes(`${pid} (krgrun)`);
}

/**
 * Migrates a process, and throws an error with the agent's refusal message if the migration fails. Retries
 * while krgrun is still launching the process.
 */
export async function migrateTo(lab: Lab, pid: number, target: string, from = 'n1'): Promise<void> {
  const done = await eventually(
    () => tryMigrate(lab, pid, target, from),
    (result) => result.ok || !isStillLaunching(pid, result.error),
  );
  if (!done.ok) throw new Error(`migrate ${pid} ${target}: ${formatRefusal(done.error)}`);
}

/**
 * Sends the migration request that migrate(1) would send to the agent on `from`. Returns the reply or the
 * refusal.
 */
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
  if (list.ok) return list.value;
  return { processes: [], unreachable: list.error.code === 'agent-timeout' ? [from] : [] };
}

/** Waits until exactly one process in the cluster has the name `comm`, and returns its PID. */
export async function pidOf(lab: Lab, comm: string, from = 'n1'): Promise<number> {
  const list = async (): Promise<number[]> =>
    (await listProcesses(lab, from, [])).processes
      .filter((process) => process.comm === comm)
      .map(({ pid }) => pid);
  const found = await eventually(list, (pids) => pids.length === 1);
  return found[0] ?? 0;
}

/** Compiles test/fixtures/NAME.c into `directory`, and returns the path of the executable. */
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

/** Waits until a file ends with a newline, and returns the trimmed contents. */
export async function waitForFileLine(path: string): Promise<string> {
  return (
    await eventually(
      () => Promise.resolve(readFileOrEmpty(path)),
      (text) => text.endsWith('\n'),
    )
  ).trim();
}

/** Returns a file's contents, or an empty string if the file cannot be read. */
export function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the file does not exist yet
  }
}
