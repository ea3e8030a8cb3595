// A baseline for the downtime benchmark, besides plain CRIU. Podman checkpoints a container into an archive
// and restores the container, once per memory size. The container runs the fixture (test program) that the
// benchmark also migrates with krg. podman-session.sh runs the podman commands on a lab node.
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { createInterface, type Interface } from 'node:readline';
import { join } from 'node:path';
import { DowntimeFixture, fixtureArguments, type MemoryProfile } from '../measures/downtime-fixture';
import type { BenchLab } from '../measures/lab';

const SESSION = join(__dirname, '../../../bench/peers/podman-session.sh');
const TIMEOUT_S = '600'; // podman takes 10 to 60 s for 1 GiB
const PODMAN_ROOT_FILE = join(__dirname, '../../podman-root'); // written by scripts/setup-bench

/** The downtime in milliseconds and the tool versions, or the reason why nothing was measured. */
export type PodmanDowntime = { readonly ms: number; readonly versions: string } | { readonly why: string };

async function readLine(lines: AsyncIterator<string>): Promise<string> {
  const next = await lines.next();
  return next.done === true ? 'cannot: the podman session exited without output' : next.value;
}

// Returns the failure that a reply from podman-session.sh reports, or undefined if the reply reports none.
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
 * Measures one podman checkpoint and restore of a fixture with the given memory profile. `program` must be
 * statically linked, because the container holds no other file.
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
  child.stdin.on('error', () => undefined); // if the script has exited, it has already printed the reason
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
