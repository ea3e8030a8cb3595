// A lab for one bench: started under a name of its own, stopped whatever happens, also when the bench is
// interrupted.
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const REPO_ROOT = join(__dirname, '../../..');
const KRGLAB = join(REPO_ROOT, 'bin', 'krglab');
const TIMEOUT_MS = 600_000;
const POLL_TIMEOUT_MS = 20_000;
const POLL_INTERVAL_MS = 20;

/** A file of bench/fixtures. All nodes have krg's own files, also those with a disk of their own. */
export function fixturePath(name: string): string {
  return join(REPO_ROOT, 'bench', 'fixtures', name);
}

export class BenchLab {
  readonly name = `bench-${process.pid}`;
  /** Seen by all nodes; goes with the lab. */
  readonly directory = mkdtempSync(join(tmpdir(), 'krg-bench-'));

  async krglab(args: readonly string[]): Promise<string> {
    return (await run(KRGLAB, ['--name', this.name, ...args], { timeout: TIMEOUT_MS, maxBuffer: 16 << 20 }))
      .stdout;
  }

  /** Runs a command in a node to its end; rejects when it fails. Its stdout. */
  exec(node: string, argv: readonly string[]): Promise<string> {
    return this.krglab(['exec', node, '--', ...argv]);
  }

  shell(node: string, script: string): Promise<string> {
    return this.exec(node, ['bash', '-c', script]);
  }

  /** Starts a command in a node and leaves it running; its stdin and stdout are the caller's. */
  spawn(node: string, argv: readonly string[]): ChildProcess {
    return spawn(KRGLAB, ['--name', this.name, 'exec', node, '--', ...argv], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
  }

  /** Compiles one of bench/fixtures, with `flags`, and returns the program's path. */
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

  /** Runs `body` with a lab of two nodes. `flags` as krglab start takes them. */
  static async with<T>(flags: readonly string[], body: (lab: BenchLab) => Promise<T>): Promise<T> {
    const lab = new BenchLab();
    const interrupted = (): never => {
      lab.remove();
      process.exit(130);
    };
    process.once('SIGINT', interrupted).once('SIGTERM', interrupted);
    try {
      // its programs lie on the machine; what files cost by the network is measured by itself
      await lab.krglab(['start', '--nodes', '2', '--disks', 'shared', ...flags]);
      return await body(lab);
    } finally {
      lab.remove();
      process.off('SIGINT', interrupted).off('SIGTERM', interrupted);
    }
  }

  private remove(): void {
    try {
      execFileSync(KRGLAB, ['--name', this.name, 'stop'], { stdio: 'ignore' });
    } catch {
      // it did not even start
    }
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Asks again until there is an answer; rejects after `limitMs`. */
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
