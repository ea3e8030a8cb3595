// The second peer of the gap: podman checkpoints a container with the same victim into an archive and
// restores it from there, once.
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { createInterface, type Interface } from 'node:readline';
import { join } from 'node:path';
import { DowntimeFixture, fixtureArguments, type MemoryProfile } from '../measures/downtime-fixture';
import type { BenchLab } from '../measures/lab';

const SESSION = join(__dirname, '../../../bench/peers/podman-session.sh');
const TIMEOUT_S = '600'; // one move of 1 GiB takes it 10 to 60 s
const PODMAN_ROOT_FILE = join(__dirname, '../../podman-root'); // written by scripts/setup-bench

/** The gap in milliseconds, or why there is none. */
export type PodmanDowntime = { readonly ms: number; readonly versions: string } | { readonly why: string };

async function readLine(lines: AsyncIterator<string>): Promise<string> {
  const next = await lines.next();
  return next.done === true ? 'cannot: the podman session exited without output' : next.value;
}

// Undefined where a line says that it went wrong.
function parseFailure(reply: string): { readonly why: string } | undefined {
  return reply.startsWith('cannot: ') ? { why: reply.replace(/^cannot: /, 'not measured: ') } : undefined;
}

async function measureInSession(
  lab: BenchLab,
  lines: Interface,
  triggerMigration: () => void,
  pauseLog: string,
): Promise<PodmanDowntime> {
  const replies = lines[Symbol.asyncIterator]();
  const ready = await readLine(replies);
  const failure = parseFailure(ready);
  if (failure !== undefined) return failure;
  const fixture = await DowntimeFixture.attach(lab, pauseLog);
  let reply = '';
  const pauses = await fixture.measurePausesDuring(async () => {
    triggerMigration();
    reply = await readLine(replies);
    if (parseFailure(reply) !== undefined) throw new Error(reply);
  });
  return { ms: pauses.longestMs, versions: ready.replace(/^ready /, '') };
}

/**
 * One checkpoint and restore of that memory; `program` must be static, for it is all that is in the
 * container.
 */
export async function measurePodmanDowntime(
  lab: BenchLab,
  program: string,
  criu: string,
  memory: MemoryProfile,
): Promise<PodmanDowntime> {
  const root = existsSync(PODMAN_ROOT_FILE) ? readFileSync(PODMAN_ROOT_FILE, 'utf8').trim() : '-';
  const pauseLog = join(lab.directory, `podman-${memory.sizeMib}`);
  mkdirSync(pauseLog);
  const scratch = `/run/krg-bench-podman-${memory.sizeMib}`;
  const child = lab.spawn('n1', [
    'timeout',
    TIMEOUT_S,
    'unshare',
    '--mount',
    SESSION,
    root,
    criu,
    scratch,
    program,
    pauseLog,
    ...fixtureArguments(memory),
  ]);
  const ended = new Promise((resolve) => child.once('close', resolve));
  if (child.stdin === null || child.stdout === null)
    throw new Error('the podman session has no stdin or stdout');
  child.stdin.on('error', () => undefined); // it has said why it went
  try {
    return await measureInSession(
      lab,
      createInterface(child.stdout),
      () => child.stdin?.write('move\n'),
      join(pauseLog, 'podman'),
    );
  } catch (error) {
    return {
      why: error instanceof Error ? error.message.replace(/^cannot: /, 'not measured: ') : String(error),
    };
  } finally {
    child.stdin.end();
    await ended;
    await lab.shell('n1', `rm -rf ${scratch}`);
  }
}
