// A lab of two nodes whose n2 is a workstation. The user anna owns n2, and the user bert sends guests from n1.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findV1Mount } from '../../agent/platform/linux/idle-priority';
import { startLab, type Lab } from './lab';
import { eventually, PRINT_NODE } from './migration';
import type { CommandResult, TestProcess } from './running';

export const TIMEOUT_MS = 90_000;
const MOUNTINFO = readFileSync('/proc/self/mountinfo', 'utf8');
/** The mount point of the cpu controller, if the machine has the controller on cgroup v1. */
export const V1_CPU_MOUNT = findV1Mount(MOUNTINFO, 'cpu');
const AGENT_PID = "$(pgrep -of '^krgd --config')";
// Removes the cgroups when stdin closes, which also happens if the test is killed.
const REMOVE_CGROUPS = `cat; for path; do for _ in $(seq 100); do
  rmdir "$path/krg-idle"; rmdir "$path" && break; sleep 0.2; done; done`;

/** A test may create further users. */
type User = 'root' | 'anna' | 'bert' | (string & {});

export interface Program {
  readonly pid: number;
  /** Evaluates a line in the program's shell, and returns the one line that the shell prints. */
  ask(line: string): Promise<string>;
  waitForNode(node: string): Promise<void>;
  /** Ends the program, and expects its exit status. */
  finish(): Promise<void>;
}

export class WorkstationLab {
  private constructor(
    readonly lab: Lab,
    readonly stop: () => Promise<void>,
  ) {}

  /**
   * Starts the lab. n2 reports 1000 MiB of memory, and gets a subtree of each v1 hierarchy. The guests thus have
   * idle priority only relative to the processes that join that subtree, and other tests cannot starve them.
   */
  static async start(): Promise<WorkstationLab> {
    const lab = await startLab({ nodes: 2, disks: 'own', latencyMs: 0.5 });
    const mounts = ['cpu', 'blkio'].flatMap((controller) => findV1Mount(MOUNTINFO, controller) ?? []);
    const subtrees = mounts.map((mount) => join(mount, `krglab-${lab.name}`));
    const cleaner = spawn('sh', ['-c', REMOVE_CGROUPS, 'sh', ...subtrees], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    const self = new WorkstationLab(lab, async () => {
      await lab.stop();
      cleaner.stdin.end();
      await once(cleaner, 'exit');
      expect(subtrees.filter((path) => existsSync(path))).toEqual([]);
    });
    for (const path of subtrees) mkdirSync(path);
    for (const node of ['n1', 'n2'])
      await self.output(node, 'root', 'useradd -l -u 52101 anna; useradd -l -u 52102 bert');
    await self.output(
      'n2',
      'root',
      `${subtrees.map((path) => `mount --bind ${path} ${join(path, '..')}`).join('\n')}
      sed -E 's/^(Mem[A-Za-z]+:).*/\\1 1024000 kB/' /proc/meminfo >/run/meminfo; mount --bind /run/meminfo /proc/meminfo
      sed -i 's/^interactive = .*/interactive = "auto"/' /run/krg/krg.toml`,
    );
    await self.restartAgent();
    return self;
  }

  exec(node: string, user: User, script: string): Promise<CommandResult> {
    return this.lab.exec(node, commandOf(user, script), { cwd: '/', timeoutMs: TIMEOUT_MS });
  }

  output(node: string, user: User, script: string): Promise<string> {
    return this.lab.output(node, commandOf(user, script), { cwd: '/', timeoutMs: TIMEOUT_MS });
  }

  spawn(node: string, user: User, script: string): TestProcess {
    return this.lab.spawn(node, commandOf(user, script), { cwd: '/' });
  }

  /** Waits until the output of a script contains `text`, and returns the output. */
  waitFor(node: string, script: string, text: string): Promise<string> {
    const read = async (): Promise<string> => (await this.exec(node, 'root', script)).stdout;
    return eventually(read, (output) => output.includes(text), TIMEOUT_MS);
  }

  /** Waits until n1 shows n2 in a state, such as `online,in-use`. */
  async waitForState(state: string): Promise<void> {
    await this.waitFor('n1', "krgadm nodes | tr -s ' '", `n2 ${state} `);
  }

  /** Changes reloadable keys of krg.toml on a node, and waits for the reload. */
  async configure(values: Readonly<Record<string, unknown>>, node = 'n2'): Promise<void> {
    const edits = Object.entries(values).map(
      ([key, value]) => `-e 's/^${key} = .*/${key} = ${JSON.stringify(value)}/'`,
    );
    const count = "$(grep -c 'reloaded /run' /run/krg/krgd.log)";
    await this.output(
      node,
      'root',
      `before=${count}; sed -i ${edits.join(' ')} /run/krg/krg.toml; kill -HUP ${AGENT_PID}
      until [ ${count} != $before ]; do sleep 0.1; done`,
    );
  }

  /** Kills the agent of n2, and waits until the next agent and n1 see each other. */
  async restartAgent(): Promise<void> {
    await this.output('n2', 'root', `rm /run/krg/ready; kill -KILL ${AGENT_PID}`);
    await this.waitFor('n2', 'cat /run/krg/ready', 'n1');
    await this.waitFor(
      'n1',
      'krgadm scheduler --node n2 >/dev/null && krgadm nodes | tr -s " "',
      'n2 online',
    );
  }

  /** Starts a shell that evaluates the lines of its input. `launcher` is a command prefix such as krgrun. */
  async startProgram(node: string, user: User, launcher: string): Promise<Program> {
    const loop = 'echo "pid $$"; while read -r line; do eval "$line"; done; exit 7';
    const run = this.spawn(node, user, `${launcher} bash -c '${loop}'`);
    const pid = Number((await run.waitForOutput(/^pid (\d+)\n/m, TIMEOUT_MS))[1]);
    let count = 0;
    const ask = async (line: string): Promise<string> => {
      run.stdin.write(`printf 'reply ${++count}: '; ${line}\n`);
      return (await run.waitForOutput(new RegExp(`^reply ${count}: (.*)\\n`, 'm'), TIMEOUT_MS))[1] ?? '';
    };
    return {
      pid,
      ask,
      waitForNode: async (wanted) => {
        await this.waitFor('n1', `krgps -p ${pid} -o node=`, wanted);
        expect(await ask(PRINT_NODE)).toBe(wanted);
      },
      finish: async () => {
        run.stdin.end();
        expect((await run.result()).code).toBe(7);
      },
    };
  }
}

function commandOf(user: User, script: string): string[] {
  const prefix = user === 'root' ? [] : ['setpriv', `--reuid=${user}`, `--regid=${user}`, '--init-groups'];
  return [...prefix, 'bash', '-c', script];
}
