// A test cluster of rootless agents (`krgd --user`), which run as an ordinary user and migrate only
// JavaScript tasks. All agents run on this machine, each with its own temporary home directory. The cluster
// is set up with the documented commands, and is removed completely when stopped.
import { chmodSync, chownSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { TestProcess, type CommandResult } from './running';
import { parseJoinCommand, type JoinCommand } from './join-command';
import { freePort } from './free-port';

const BIN = join(__dirname, '../../bin');
const NOBODY = 65534;
const START_TIMEOUT_MS = 30_000;
const isRoot = process.getuid?.() === 0;
const UNPRIVILEGED = isRoot ? { uid: NOBODY, gid: NOBODY } : {};

/** One rootless agent and its home directory. */
export class RootlessNode {
  private agent: TestProcess | undefined;

  /** `bin` is the directory that contains krg's commands. */
  constructor(
    readonly name: string,
    readonly home: string,
    private readonly bin = BIN,
    private readonly user = UNPRIVILEGED,
  ) {}

  get agentPid(): number | undefined {
    return this.agent?.child.pid;
  }

  /** Starts a krg command, or a program with an absolute path, that talks to this node's agent. */
  spawn(command: string, ...args: readonly string[]): TestProcess {
    return this.spawnWithInput(command, args, '');
  }

  private spawnWithInput(command: string, args: readonly string[], stdin: string): TestProcess {
    return new TestProcess(isAbsolute(command) ? command : join(this.bin, command), args, {
      cwd: this.home,
      env: { PATH: process.env.PATH, HOME: this.home },
      stdin,
      ...this.user,
    });
  }

  async run(command: string, ...args: readonly string[]): Promise<CommandResult> {
    return this.spawn(command, ...args).result();
  }

  /** Runs a krg command and returns its stdout without trailing whitespace. Throws if the command fails. */
  async output(command: string, ...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.run(command, ...args);
    if (code !== 0)
      throw new Error(`${command} ${args.join(' ')} on ${this.name} ended with ${code}: ${stderr}${stdout}`);
    return stdout.trimEnd();
  }

  /** Runs the join command with further `options`. Throws if the command fails. */
  async join({ argv, token }: JoinCommand, options: readonly string[]): Promise<void> {
    const { code, stderr } = await this.spawnWithInput(
      'krgadm',
      [...argv.slice(1), ...options],
      token,
    ).result();
    if (code !== 0) throw new Error(`krgadm join on ${this.name} ended with ${code}: ${stderr}`);
  }

  async start(): Promise<void> {
    this.agent = this.spawn('krgd', '--user');
    await this.waitForLog('is up and runs only tasks');
  }

  /** Resolves when the running agent has logged `text`. */
  async waitForLog(text: string): Promise<void> {
    const end = performance.now() + START_TIMEOUT_MS;
    while (this.agent?.stderr.includes(text) !== true) {
      if (this.agent?.hasEnded !== false || performance.now() > end)
        throw new Error(`krgd --user on ${this.name} did not log "${text}": ${this.agent?.stderr}`);
      await new Promise((resolve) => {
        setTimeout(resolve, 20);
      });
    }
  }

  /** Stops the agent. The default signal, SIGKILL, simulates a power loss. */
  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.agent?.kill(signal);
    await this.agent?.result();
    this.agent = undefined;
  }
}

/**
 * Creates a cluster of `count` nodes, named n1 to nN, and starts their agents. `bin` is the directory that
 * contains krg's commands; the default is bin/ of this source tree.
 */
export async function startRootlessCluster(
  count: number,
  bin?: string,
  user: 'unprivileged' | 'caller' = 'unprivileged',
): Promise<{ readonly nodes: readonly RootlessNode[]; readonly directory: string; stop(): Promise<void> }> {
  const directory = mkdtempSync(join(tmpdir(), 'krg-user-'));
  if (isRoot) chownSync(directory, NOBODY, NOBODY);
  chmodSync(directory, 0o755);
  const nodes: RootlessNode[] = [];
  const stop = async (): Promise<void> => {
    for (const node of nodes) await node.stop();
    rmSync(directory, { recursive: true, force: true });
  };
  try {
    for (let id = 1; id <= count; id += 1) {
      const node = new RootlessNode(
        `n${id}`,
        mkdtempSync(join(directory, `n${id}-`)),
        bin,
        user === 'caller' ? {} : UNPRIVILEGED,
      );
      if (isRoot) chownSync(node.home, NOBODY, NOBODY);
      nodes.push(node);
      const options = [
        '--user',
        '--name',
        node.name,
        '--address',
        '127.0.0.1',
        '--port',
        String(await freePort()),
      ];
      if (id === 1) await node.output('krgadm', 'init', ...options);
      else
        await node.join(
          parseJoinCommand((await nodes[0]?.output('krgadm', 'token', 'create')) ?? ''),
          options,
        );
      await node.start();
    }
    await waitUntilConnected(nodes);
    // Disable balancing, so that tasks migrate only when a test asks.
    await nodes[0]?.output('krgadm', 'cluster', 'stop', '--stay');
  } catch (error) {
    await stop();
    throw error;
  }
  return { nodes, directory, stop };
}

// A call to a node fails until the caller has noticed that the node's agent has started.
async function waitUntilConnected(nodes: readonly RootlessNode[]): Promise<void> {
  for (const node of nodes)
    for (const other of nodes) if (other !== node) await node.waitForLog(`${other.name} is connected`);
}

/** Writes a file that the cluster's user can read, and returns the file's path. */
export function writeReadableFile(directory: string, name: string, text: string): string {
  const file = join(directory, name);
  writeFileSync(file, text, { mode: 0o644 });
  return file;
}
