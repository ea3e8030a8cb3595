// The CRIU self-test: dumps and restores a tiny process (native/migration/probe) with the requests, helper programs and
// preloaded libraries that migrations and checkpoints use. The test detects a CRIU that cannot work on this
// kernel, and a CRIU build whose C library calls bypass krg's preloaded libraries. See
// docs/design/criu-workarounds.md.
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Cgroups } from '../linux/cgroups';
import { enterNamespacesOf } from '../linux/guest-namespace';
import { identifyProcesses, NO_PROCESS } from '../linux/proc/process-ref';
import { execFile, ProgramFailure, startProgram, type Program } from '../linux/child-process';
import { restartArguments } from '../native/restart-arguments';
import { dumpRequest, explainFailure, restoreRequest } from './criu';
import { clearLazyFlags } from './image-pagemaps';
import { renderSkipFile, type Range } from './lazy-pages';
import { CriuWorker } from './worker';

const STEP_TIMEOUT_MS = 60_000; // a step normally takes milliseconds, but emulated machines are far slower
// The probe and its restored copy each get a PID namespace, so that both can have the same PID. A namespace's
// processes also die with its first process.
const NEW_NAMESPACE = ['--pid', '--fork', '--kill-child', '--mount-proc', '--'];
const MAX_QUOTED_CHARACTERS = 300;

/** The meaning of the restored probe's exit status (native/migration/probe/main.c). */
const PROBE_FAILURES: Readonly<Record<number, string>> = {
  10: 'the restored process has the wrong memory contents',
  11: "krg-skip.so does not intercept this CRIU build's page scans",
};

/** The paths and services that the self-test needs. */
export interface SelfTestContext {
  /** The path of CRIU. */
  readonly command: string;
  readonly nativeDirectory: string;
  /** A directory that only root can write. The test creates and removes the directory. */
  readonly directory: string;
  readonly cgroups: Pick<Cgroups, 'make' | 'killAndRemove'>;
  /** The name of the cgroup in which the probe is frozen. The test creates and removes the cgroup. */
  readonly cgroup: string;
}

/**
 * Runs the self-test. Concurrent tests need different directories and cgroups.
 *
 * @returns undefined if the test passes, or a description of the step that failed
 */
export async function runSelfTest(context: SelfTestContext): Promise<string | undefined> {
  const cleanUp = async (): Promise<void> => {
    await context.cgroups.killAndRemove(context.cgroup);
    await rm(context.directory, { recursive: true, force: true });
  };
  try {
    await cleanUp(); // an earlier agent may have been killed during its test
    await checkSandboxHook(context); // first, because CRIU receives its requests through this hook
    await dumpAndRestore(context);
    return undefined;
  } catch (error) {
    return lastLine(error instanceof Error ? error.message : String(error));
  } finally {
    await cleanUp().catch(() => undefined); // the next test tries again
  }
}

async function dumpAndRestore(context: SelfTestContext): Promise<void> {
  const { directory, nativeDirectory, cgroups } = context;
  const [images, marker] = [join(directory, 'images'), join(directory, 'dumped')];
  await mkdir(images, { recursive: true, mode: 0o700 });
  const freezer = cgroups.make(context.cgroup);
  const namespace = await startProgram(
    'unshare',
    [...NEW_NAMESPACE, join(nativeDirectory, 'krg-probe'), freezer, marker],
    { streams: ['stdin', 'stdout', 'stderr'] },
  );
  const errors = text(namespace.stderr).catch(() => '');
  try {
    const probe = await readProbe(namespace);
    const [outerPid] = Cgroups.pidsIn(freezer);
    if (probe === undefined || outerPid === undefined) {
      namespace.stdin.end();
      throw new Error(`cannot start a process in a new PID namespace: ${lastLine(await errors)}`);
    }
    await Cgroups.freeze(freezer);
    await dump(context, { ...probe, outerPid }, freezer, images);
    await writeFile(marker, '');
    await restore(context, probe.pid, images);
  } finally {
    namespace.stdin.end();
    await namespace.ended;
    namespace.stdout.destroy();
  }
}

interface Probe {
  /** The PID in the probe's own namespace. */
  readonly pid: number;
  /** The memory that the dump must omit. */
  readonly hidden: Range;
}

// Reads the line "PID START END", which krg-probe sends in one write. Resolves with undefined if krg-probe
// exits instead.
async function readProbe({ stdout, ended }: Program): Promise<Probe | undefined> {
  const line = await Promise.race([
    new Promise<string>((resolve) => stdout.once('data', (chunk: Buffer) => resolve(chunk.toString()))),
    ended.then(() => ''),
  ]);
  const [, pid, start = '', end = ''] = /^(\d+) (\w+) (\w+)\n/.exec(line) ?? [];
  if (pid === undefined) return undefined;
  return { pid: Number(pid), hidden: { start: Number.parseInt(start, 16), end: Number.parseInt(end, 16) } };
}

async function dump(
  { command, nativeDirectory, directory }: SelfTestContext,
  { pid, outerPid, hidden }: Probe & { readonly outerPid: number },
  freezeCgroup: string,
  images: string,
): Promise<void> {
  const skipFile = join(directory, 'skip');
  await writeFile(skipFile, renderSkipFile([{ pid, ranges: [hidden] }]));
  const worker = new CriuWorker({
    nativeDirectory,
    commandPrefix: enterNamespacesOf(nativeDirectory, identifyProcesses([outerPid])[0] ?? NO_PROCESS),
    command: [command],
    owner: { kind: 'root' },
    environment: [`KRG_SKIP=${skipFile}`],
  });
  const request = dumpRequest({ pid, directory: images, freezeCgroup, channels: [], hasFileLocks: false });
  const status = await worker.request(request, STEP_TIMEOUT_MS);
  worker.stop();
  if (status !== 0) throw new Error(`the dump failed: ${explainFailure(images, 'dump', status)}`);
  clearLazyFlags(images); // also shows that krg can parse this CRIU's images
}

async function restore(
  { command, nativeDirectory }: SelfTestContext,
  pid: number,
  images: string,
): Promise<void> {
  const request = restoreRequest({ directory: images, inherit: [], isLazy: false });
  const restart = [
    join(nativeDirectory, 'krg-restart'),
    ...restartArguments({
      pid,
      criu: { isRoot: true, images, preload: join(nativeDirectory, 'krg-ctty.so') },
      criuRequest: request,
      command: [command],
    }),
  ];
  const failure = await runForFailure('unshare', [...NEW_NAMESPACE, ...restart]);
  if (failure === undefined) return;
  const reason = failure.killed ? 'timed out' : lastLine(failure.stderr).replace(/^.*process \d+: /, '');
  throw new Error(PROBE_FAILURES[failure.code ?? 0] ?? `the restore failed: ${reason}`);
}

// CRIU enters a guest's sandbox inside krg's wrapper of recv() (native/migration/preload/enter-sandbox.c). With invalid
// sandbox descriptors, a working wrapper stops CRIU with a known message.
async function checkSandboxHook({ command, nativeDirectory }: SelfTestContext): Promise<void> {
  const variables = [`LD_PRELOAD=${join(nativeDirectory, 'krg-ctty.so')}`, 'KRG_SANDBOX=0,0,0,0'];
  const failure = await runForFailure('env', [...variables, command, 'swrk', '0']);
  if (failure?.stderr.includes('cannot enter the sandbox') !== true)
    throw new Error("krg-ctty.so does not intercept this CRIU build's calls of recv()");
}

async function runForFailure(program: string, args: readonly string[]): Promise<ProgramFailure | undefined> {
  try {
    await execFile(program, args, { timeout: STEP_TIMEOUT_MS, killSignal: 'SIGKILL' });
    return undefined;
  } catch (error) {
    if (error instanceof ProgramFailure) return error;
    throw error;
  }
}

function lastLine(output: string): string {
  return (output.trim().split('\n').at(-1) ?? '').slice(0, MAX_QUOTED_CHARACTERS);
}
