// Runs the real krg-shim without an agent, in a PID namespace of its own, and launches a guest in the shim.
// The test takes the agent's role. The namespace also holds a bystander, a root process that is not the guest's.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../agent/platform/linux/proc/proc';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME, type Frame } from '../../agent/platform/wire/frames';
import type { NativeLink } from '../../agent/platform/native/native-link';
import type { NativeSockets } from '../../agent/platform/native/native-sockets';
import { ATTACKER } from './attacker';
import { launchClaims, NO_BITS, programState } from './launch-claims';

export const NATIVE_DIRECTORY = join(__dirname, '../../native/build');
/** The PIDs inside the namespace. */
export const GUEST_PID = 5000;
export const BYSTANDER_PID = 2;
export const REPLY_TIMEOUT_MS = 30_000;

/** Returns the fields of /proc/PID/status, with tabs replaced by spaces. */
export function parseStatus(text: string): Record<string, string> {
  const rows = text.split('\n').map((line) => line.split(':'));
  return Object.fromEntries(rows.map(([key = '', value = '']) => [key, value.trim().replaceAll('\t', ' ')]));
}

export function statusOf(pid: number): Record<string, string> {
  return parseStatus(readFileSync(`/proc/${pid}/status`, 'utf8'));
}

// /proc/PID/task/TID/children can omit a live child while another child exits (proc(5)), so scan all of /proc.
function membersOf(pidNamespace: string): number[] {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0 && attempt(() => readlinkSync(`/proc/${pid}/ns/pid`)) === pidNamespace);
}

export class LoneShim {
  private static started = 0;

  private constructor(
    private readonly namespace: ChildProcess,
    readonly link: NativeLink,
  ) {}

  /** Starts a shim and sends a PLAN with an input pipe (channel 0) and an output pipe (channel 1). */
  static async start(
    sockets: NativeSockets,
    cgroup?: string,
    sandboxHolder?: string,
    standInArguments = '',
  ): Promise<LoneShim> {
    const id = String(++LoneShim.started);
    const bystander = 'sleep 1000 & until [[ $(</proc/$!/stat) == *"(sleep) S"* ]]; do sleep 0.01; done';
    const script = `${bystander}; ${NATIVE_DIRECTORY}/krg-shim ${GUEST_PID} ${id} ${standInArguments} && echo; while :; do wait; sleep 1; done`;
    const namespace = spawn('unshare', ['--pid', '--kill-child', '--mount-proc', 'bash', '-c', script], {
      env: { ...process.env, KRG_ADDRESS: sockets.address('shim', id) },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    await once(namespace.stdout, 'data');
    const link = await sockets.open('shim', id);
    const channels = ['in', 'out'].map((direction, id) => ({ id, kind: 'pipe', direction, fd: 200 + id }));
    link.send(FRAME.plan, encodeControl('ShimPlan', { channels, cgroup, sandboxHolder }));
    return new LoneShim(namespace, link);
  }

  /**
   * Launches `command` as the attacker, and returns the shim's PAUSED or FAILED frame.
   *
   * @param pids the processes that START claims for the guest
   */
  launch(command: readonly string[], pids: readonly number[] = [GUEST_PID]): Promise<Frame> {
    const ids = { real: ATTACKER, effective: ATTACKER, saved: ATTACKER };
    const sets = { inheritable: NO_BITS, permitted: NO_BITS, effective: NO_BITS };
    const capabilities = { ...sets, bounding: NO_BITS, ambient: NO_BITS };
    const credentials = {
      uids: ids,
      gids: ids,
      capabilities,
      securebits: 0,
      noNewPrivs: false,
      hasFilter: false,
    };
    const privileged = { ...launchClaims({ role: 'LEADS_GROUP' }), credentials };
    const descriptors = [0, 1].map((fd) => ({ fd, channel: fd, flags: fd }));
    const unprivileged = encodeControl('ProgramState', programState({ args: command, descriptors }));
    const answer = this.link.expect([FRAME.paused, FRAME.failed], REPLY_TIMEOUT_MS);
    this.link.send(FRAME.program, unprivileged);
    this.link.send(FRAME.start, encodeControl('ShimStart', { root: GUEST_PID, pids, privileged }));
    return answer;
  }

  /** Launches and releases `command`, and waits until the guest runs. */
  async run(command: readonly string[], pids?: readonly number[]): Promise<void> {
    const { type, payload } = await this.launch(command, pids);
    if (type !== FRAME.paused)
      throw new Error(`the launch failed: ${decodeControl('ShimFailure', payload).reason}`);
    const running = this.link.expect([FRAME.running], REPLY_TIMEOUT_MS);
    this.link.send(FRAME.release);
    await running;
  }

  /** Returns the outer PID of the live process with this name, or 0. */
  outerPidOf(name: string): number {
    const isMatch = (pid: number): boolean => {
      const status = attempt(() => statusOf(pid)); // any process may just have been reaped
      return status?.['Name'] === name && !status['State']?.startsWith('Z');
    };
    return membersOf(readlinkSync(`/proc/${this.namespace.pid}/ns/pid_for_children`)).find(isMatch) ?? 0;
  }

  /** Kills every process of the namespace. */
  stop(): void {
    this.link.close();
    this.namespace.kill('SIGKILL');
  }
}
