// A three-node lab (virtual test cluster) for the crash tests. A test can pause an agent at a failpoint,
// which is a named step of a migration, and can kill individual agents, helper programs or whole nodes.
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab, type LabOptions } from './lab';
import { eventually } from './migration';
import { NodeShell } from './node-shell';
import { sharedLab } from './shared-lab';
import { waitUntilConnected } from './node-client';

// krg-init restarts an agent within a second; the rest allows for a busy machine
const RESTART_TIMEOUT_MS = 30_000;
const CLEANUP_TIMEOUT_MS = 25_000; // krg-pages waits 10 s for an agent that died before connecting
const FIND_AGENT = "pgrep -o -f '^krgd --config'";

/**
 * A shell command that lists everything that must be gone once no process tree is remote: state records, CRIU
 * images, krg's helper programs, CRIU, cgroups, and the fixture processes.
 */
const FIND_LEFTOVERS = [
  'find /run/krg/state/homes /run/krg/state/guests /run/krg/state/frozen /run/krg/state/following /run/krg/images -mindepth 1',
  "pgrep -l 'krg-(shim|deputy|inject|pages|holder)|criu|journal|lazy'",
  "find /sys/fs/cgroup -type d -path '*krg/guests/*' -o -type d -path '*krg/freeze/*'",
].join('; ');

/** Controls the lab of a crash test file. Call ensureReady() before each scenario. */
export class CrashLab {
  readonly nodes = ['n1', 'n2', 'n3'];
  private readonly shells = new Map<string, NodeShell>();
  private current: Lab | undefined;
  private isClean = true;

  /**
   * `options` are passed to startLab(). Without options, the tests use the lab that is shared between test
   * files (see shared-lab.ts).
   */
  constructor(private readonly options?: Pick<LabOptions, 'deadAfterS' | 'disks' | 'scratch'>) {
    process.env.KRG_FAILPOINTS = '1'; // the lab passes KRG_* variables to its agents at every boot
  }

  get lab(): Lab {
    if (this.current === undefined) throw new Error('the lab is not running');
    return this.current;
  }

  /**
   * Ensures that a clean lab is running. Reuses the current lab only if findLeftovers() found nothing after
   * the previous scenario.
   */
  async ensureReady(): Promise<void> {
    const usable = this.current !== undefined && this.isClean;
    this.isClean = false;
    if (usable) return waitUntilConnected(this.lab, this.nodes);
    await this.stop();
    this.current = await (this.options === undefined
      ? sharedLab()
      : startLab({ ...this.options, nodes: this.nodes.length, balance: false }));
  }

  async stop(): Promise<void> {
    for (const shell of this.shells.values()) await shell.close().catch(() => undefined);
    this.shells.clear();
    await this.current?.stop();
    this.current = undefined;
  }

  shell(node: string): NodeShell {
    const shell = this.shells.get(node) ?? new NodeShell(this.lab, node);
    this.shells.set(node, shell);
    return shell;
  }

  /**
   * Returns the path under which the test can access a file in a node's private /run/krg. The path exists
   * only while the node is powered on.
   */
  private file(node: string, path: string): string {
    return join('/proc', String(this.lab.initPid(node)), 'root/run/krg', path);
  }

  /** Arms a failpoint: from now on, the node's agent performs `action` whenever it reaches `failpoint`. */
  arm(node: string, failpoint: string, action = 'pause'): void {
    mkdirSync(this.file(node, 'failpoints'), { recursive: true });
    // Remove a stale marker left by an agent that was killed at this failpoint.
    rmSync(this.file(node, `failpoints/${failpoint}.reached`), { force: true });
    writeFileSync(this.file(node, `failpoints/${failpoint}`), action);
  }

  /** Disarms one failpoint, which also releases an agent that is paused there. */
  disarm(node: string, failpoint: string): void {
    rmSync(this.file(node, `failpoints/${failpoint}`), { force: true });
  }

  isReached(node: string, failpoint: string): boolean {
    return existsSync(this.file(node, `failpoints/${failpoint}.reached`));
  }

  /**
   * Returns whether a node holds CRIU images of the process tree `pid`. The target's agent deletes the images
   * once it has seen the restored tree run.
   */
  hasImages(node: string, pid: number): boolean {
    return readdirSync(this.file(node, 'images')).some((name) => name.startsWith(`${pid}.`));
  }

  /**
   * Disarms all failpoints of a node, which releases all paused migrations. Does nothing if the node is
   * powered off.
   */
  private release(node: string): void {
    const directory = this.file(node, 'failpoints');
    for (const name of existsSync(directory) ? readdirSync(directory) : []) {
      if (!name.endsWith('.reached')) rmSync(join(directory, name), { force: true });
    }
  }

  releaseAll(): void {
    this.nodes.forEach((node) => this.release(node));
  }

  /**
   * Kills a node's agent, and no other process, with SIGKILL. Also removes the agent's `ready` file, because
   * the list of nodes in that file does not apply to the next agent.
   *
   * @returns the PID of the killed agent
   */
  async killAgent(node: string): Promise<string> {
    // Stop the agent and remove `ready` before the kill. If the kill came first, the restarted agent might
    // already have written a new `ready` file by the time of the removal.
    return this.shell(node).run(
      `pid=$(${FIND_AGENT}) && kill -STOP $pid && rm -f /run/krg/ready && kill -9 $pid && echo $pid`,
    );
  }

  /** Waits until the node runs an agent with a PID other than `oldPid`, and all agents are connected. */
  async waitForAgentRestart(node: string, oldPid: string): Promise<void> {
    await eventually(
      () => this.shell(node).run(FIND_AGENT),
      (pid) => pid !== '' && pid !== oldPid,
      RESTART_TIMEOUT_MS,
    );
    await eventually(
      () => Promise.resolve(readFileOrEmpty(this.file(node, 'ready'))),
      (text) => this.nodes.every((name) => text.includes(name)),
      RESTART_TIMEOUT_MS,
    );
    await waitUntilConnected(this.lab, this.nodes);
  }

  async powerOff(node: string): Promise<void> {
    await this.lab.kill(node);
    await this.shell(node)
      .close()
      .catch(() => undefined); // the shell died with the node
  }

  async boot(node: string): Promise<void> {
    await this.lab.boot(node);
    await waitUntilConnected(this.lab, this.nodes);
  }

  /**
   * Kills every process on a node whose command line matches `pattern`, and waits until all are gone. Returns
   * the number of processes killed.
   */
  async killMatching(node: string, pattern: string): Promise<number> {
    const killed = await this.shell(node).run(
      `for pid in $(pgrep -f -- '${pattern}'); do kill -9 $pid && echo $pid; done`,
    );
    await eventually(
      () => this.shell(node).run(`pgrep -f -- '${pattern}'`),
      (pids) => pids === '',
    );
    return killed.split('\n').filter((line) => line !== '').length;
  }

  /**
   * Returns the lines of the cluster log which report that a process was lost with its node or was killed on
   * its home node.
   */
  async terminationLogLines(from = 'n1'): Promise<string[]> {
    const log = await this.shell(from).run('krgadm log');
    return log.split('\n').filter((line) => /was lost on|was killed on its home node/.test(line));
  }

  /**
   * Waits for all traces of migrated process trees to disappear from all nodes. Returns the traces that
   * remain after the timeout, one per line, or an empty string if the lab is clean.
   */
  async findLeftovers(): Promise<string> {
    const all = async (): Promise<string> => {
      const found = await Promise.all(
        this.nodes.map(async (node) =>
          (await this.shell(node).run(FIND_LEFTOVERS))
            .split('\n')
            .filter((line) => line !== '')
            .map((line) => `${node}: ${line}`),
        ),
      );
      return found.flat().join('\n');
    };
    const leftovers = await eventually(all, (text) => text === '', CLEANUP_TIMEOUT_MS).catch(all);
    this.isClean = leftovers === '';
    return leftovers;
  }
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the file does not exist yet
  }
}
