// A lab (a cluster of virtual nodes on this machine, started by krglab) for one benchmark. The lab has a
// unique name, and is stopped even if the benchmark fails or is interrupted.
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * Makes the agent discard a sandbox, and with it the file cache, as soon as the sandbox's last process exits.
 * By default an unused sandbox is kept for a minute.
 */
export const DISABLE_CACHE_SCRIPT =
  "sed -i 's/^cache_ttl_s.*/cache_ttl_s = 0/' /run/krg/krg.toml; kill -HUP $(pgrep -P 1 -x krgd)";

const run = promisify(execFile);
const REPO_ROOT = join(__dirname, '../../..');
const TIMEOUT_MS = 600_000;
const POLL_TIMEOUT_MS = 20_000;
const POLL_INTERVAL_MS = 20;

let labCount = 0;

/**
 * Returns the path of a file in bench/fixtures. The path is valid on all nodes, because even nodes with a
 * separate disk share krg's source tree.
 */
export function fixturePath(name: string): string {
  return join(REPO_ROOT, 'bench', 'fixtures', name);
}

/** A handle for running commands on the nodes of a lab. Use BenchLab.with() to start and stop the lab. */
export class BenchLab {
  readonly name = `bench-${process.pid}-${labCount++}`;
  /** A temporary directory that all nodes of a shared-disk lab can access. Removed with the lab. */
  readonly directory = mkdtempSync(join(tmpdir(), 'krg-bench-'));

  private readonly launcher: string;

  /** @param checkout the built source tree whose krg runs in the lab */
  constructor(readonly checkout = REPO_ROOT) {
    this.launcher = join(checkout, 'bin', 'krglab');
  }

  async krglab(args: readonly string[]): Promise<string> {
    return (
      await run(this.launcher, ['--name', this.name, ...args], { timeout: TIMEOUT_MS, maxBuffer: 16 << 20 })
    ).stdout;
  }

  /** Runs a command on a node and returns its stdout. Rejects if the command fails. */
  exec(node: string, argv: readonly string[]): Promise<string> {
    return this.krglab(['exec', node, '--', ...argv]);
  }

  shell(node: string, script: string): Promise<string> {
    return this.exec(node, ['bash', '-c', script]);
  }

  /** Starts a command on a node without waiting. The command's stdin and stdout are pipes to the caller. */
  spawn(node: string, argv: readonly string[]): ChildProcess {
    return spawn(this.launcher, ['--name', this.name, 'exec', node, '--', ...argv], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
  }

  /** Compiles bench/fixtures/NAME.c with the extra gcc `flags`, and returns the path of the executable. */
  compile(name: string, ...flags: readonly string[]): string {
    const program = join(this.directory, [name, ...flags].join(''));
    execFileSync('gcc', [
      '-O2',
      ...flags,
      '-Wall',
      '-Wextra',
      '-Werror',
      '-o',
      program,
      fixturePath(`${name}.c`),
    ]);
    return program;
  }

  /**
   * Starts a lab, runs `body`, and stops the lab. The default is two nodes with a shared disk; `flags` are
   * further options for `krglab start`.
   */
  static async with<T>(
    flags: readonly string[],
    body: (lab: BenchLab) => Promise<T>,
    lab = new BenchLab(),
  ): Promise<T> {
    const interrupted = (): void => {
      lab.remove();
      // Exit only after the listeners of all other labs have run.
      process.nextTick(() => process.exit(130));
    };
    process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
    try {
      // Use a shared disk, because the compiled fixtures are in a directory of this machine. The cost of file
      // access over the network has its own benchmarks.
      await lab.krglab(['start', '--nodes', '2', '--disks', 'shared', ...flags]);
      return await body(lab);
    } finally {
      lab.remove();
      process.off('SIGINT', interrupted).off('SIGTERM', interrupted);
    }
  }

  private remove(): void {
    try {
      execFileSync(this.launcher, ['--name', this.name, 'stop'], { stdio: 'ignore' });
    } catch {
      // The lab never started, so there is nothing to stop.
    }
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Calls `poll` until the result is not undefined, and returns the result. Rejects after `timeoutMs`. */
export async function pollUntil<T>(
  poll: () => Promise<T | undefined> | T | undefined,
  timeoutMs = POLL_TIMEOUT_MS,
): Promise<T> {
  for (const endMs = performance.now() + timeoutMs; ;) {
    const value = await poll();
    if (value !== undefined) return value;
    if (performance.now() > endMs) throw new Error(`timed out after ${timeoutMs / 1000} s`);
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  }
}
