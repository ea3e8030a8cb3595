// A lab whose agents can be held at the named points of a move and whose programs can be killed one by one.
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab, type LabOptions } from './lab';
import { eventually } from './migration';
import { NodeShell } from './node-shell';
import { sharedLab } from './shared-lab';

const RESTART_TIMEOUT_MS = 30_000; // krg-init starts an agent again within a second; the rest is a busy machine
const CLEANUP_TIMEOUT_MS = 25_000; // a krg-pages whose agent died before it connected waits 10 s for it
const FIND_AGENT = "pgrep -o -f '^[^ ]*/node .*dist/agent/main.js --config'";

/**
 * What must be gone once no unit is away: records, images, natives, CRIU, cgroups, and the victims
 * themselves.
 */
const FIND_LEFTOVERS = [
  'find /run/krg/state/homes /run/krg/state/guests /run/krg/state/frozen /run/krg/state/following /run/krg/images -mindepth 1',
  "pgrep -l 'krg-(shim|deputy|inject|pages|holder)|criu|journal|lazy'",
  "find /sys/fs/cgroup -type d -path '*krg/guests/*' -o -type d -path '*krg/freeze/*'",
].join('; ');

export class CrashLab {
  readonly nodes = ['n1', 'n2', 'n3'];
  private readonly shells = new Map<string, NodeShell>();
  private current: Lab | undefined;
  private isClean = true;

  /**
   * `lostAfterS`: after how long an unreachable host or home is taken for dead; default the agent's own. `disks` and
   * `scratch`: as `startLab` has them. Without any, the lab is one that test files share.
   */
  constructor(private readonly options?: Pick<LabOptions, 'deadAfterS' | 'disks' | 'scratch'>) {
    process.env.KRG_FAILPOINTS = '1'; // the lab passes variables of krg on to its agents, at every boot
  }

  get lab(): Lab {
    if (this.current === undefined) throw new Error('the lab is not running');
    return this.current;
  }

  /** A lab without anything left in it: the one that runs, or a new one when something is left there. */
  async ensureReady(): Promise<void> {
    const usable = this.current !== undefined && this.isClean;
    this.isClean = false;
    if (usable) return;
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

  /** A file of a node's own /run/krg, seen from here; undefined while the node is off. */
  private file(node: string, path: string): string {
    return join('/proc', String(this.lab.initPid(node)), 'root/run/krg', path);
  }

  /** From now on that node's agent does `action` when it comes to `point`. */
  arm(node: string, failpoint: string, action = 'pause'): void {
    mkdirSync(this.file(node, 'failpoints'), { recursive: true });
    // of an agent that was killed there
    rmSync(this.file(node, `failpoints/${failpoint}.reached`), { force: true });
    writeFileSync(this.file(node, `failpoints/${failpoint}`), action);
  }

  /** Ends what `arm` began at one point. */
  disarm(node: string, failpoint: string): void {
    rmSync(this.file(node, `failpoints/${failpoint}`), { force: true });
  }

  isReached(node: string, failpoint: string): boolean {
    return existsSync(this.file(node, `failpoints/${failpoint}.reached`));
  }

  /** Whether images of a unit lie in a node: they go when the agent there has seen it run. */
  hasImages(node: string, pid: number): boolean {
    return readdirSync(this.file(node, 'images')).some((name) => name.startsWith(`${pid}.`));
  }

  /** Lets go of everything that is held in a node; one that is off holds nothing. */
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
   * Kills the agent of a node, and nothing else there. Resolves with the PID it had. What it saw is not what
   * the next one sees.
   */
  async killAgent(node: string): Promise<string> {
    // it stands still first, or `ready` might be that of the next one by the time it is removed
    return this.shell(node).run(
      `pid=$(${FIND_AGENT}) && kill -STOP $pid && rm -f /run/krg/ready && kill -9 $pid && echo $pid`,
    );
  }

  /** Waits until a node's agent is another one than `old` and sees all other nodes. */
  async waitForAgentRestart(node: string, oldPid: string): Promise<void> {
    await eventually(
      () => this.shell(node).run(FIND_AGENT),
      (pid) => pid !== '' && pid !== oldPid,
      RESTART_TIMEOUT_MS,
    );
    await this.waitUntilSeesAllNodes(node);
  }

  async waitUntilSeesAllNodes(node: string): Promise<void> {
    await eventually(
      () => Promise.resolve(readFileOrEmpty(this.file(node, 'ready'))),
      (text) => this.nodes.every((name) => text.includes(name)),
      RESTART_TIMEOUT_MS,
    );
  }

  async powerOff(node: string): Promise<void> {
    await this.lab.kill(node);
    await this.shell(node)
      .close()
      .catch(() => undefined); // it went with the node
  }

  async boot(node: string): Promise<void> {
    await this.lab.boot(node);
    for (const other of this.nodes) await this.waitUntilSeesAllNodes(other);
  }

  /**
   * Kills every process of a node whose command line matches, and waits until they are gone; resolves with
   * how many there were.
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

  /** Lines of the cluster's log that say that a program was ended from outside. */
  async terminationLogLines(from = 'n1'): Promise<string[]> {
    const log = await this.shell(from).run('krgadm log');
    return log.split('\n').filter((line) => /was lost on|was killed on its home node/.test(line));
  }

  /** What is left of any unit on any node, a line each; waits for it to become nothing. */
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
    return ''; // not written yet
  }
}
