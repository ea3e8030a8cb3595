// Reports the agent's state and watchdog keepalives to systemd (sd_notify(3)), if systemd started the agent.
// The helper krg-notify sends the messages, because Node.js has no Unix datagram sockets.
import { type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { spawn } from './child-process';

/**
 * The notification settings that systemd passes in environment variables. The agent removes the variables, so
 * that its children cannot send notifications in its name.
 */
export interface ServiceEnvironment {
  readonly socket: string | undefined;
  /**
   * The time after which systemd kills an agent that sends no keepalive. Undefined if the watchdog is off for
   * this process.
   */
  readonly watchdogMs: number | undefined;
}

/** Reads and removes NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID. */
export function takeServiceEnvironment(environment: NodeJS.ProcessEnv, pid: number): ServiceEnvironment {
  const { NOTIFY_SOCKET: socket, WATCHDOG_USEC: usec, WATCHDOG_PID: watched } = environment;
  for (const name of ['NOTIFY_SOCKET', 'WATCHDOG_USEC', 'WATCHDOG_PID']) delete environment[name];
  const watchdogMs = Number(usec ?? 0) / 1000;
  const isForThisProcess = watched === undefined || Number(watched) === pid;
  return {
    socket: socket === '' ? undefined : socket,
    watchdogMs: isForThisProcess && watchdogMs > 0 ? watchdogMs : undefined,
  };
}

/** Sends the notifications. Does nothing if there is no notification socket. */
export class SystemdNotify {
  private notifier: ChildProcess | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly nativeDirectory: string,
    private readonly environment: ServiceEnvironment,
  ) {}

  /**
   * Reports that the agent is ready. From then on, sends three keepalives per watchdog period to show that
   * the event loop is running.
   */
  ready(status: string): void {
    this.notify(`READY=1\tSTATUS=${oneLine(status)}`);
    const { watchdogMs } = this.environment;
    if (watchdogMs !== undefined)
      this.timer ??= setInterval(() => this.notify('WATCHDOG=1'), watchdogMs / 3).unref();
  }

  /**
   * Reports the start of a reload. `nowUs` is from CLOCK_MONOTONIC. A Type=notify-reload unit uses the
   * timestamp to distinguish this reload from the previous reload.
   */
  reloading(nowUs: bigint): void {
    this.notify(`RELOADING=1\tMONOTONIC_USEC=${nowUs}`);
  }

  stopping(): void {
    clearInterval(this.timer);
    this.notify('STOPPING=1');
  }

  /** Asks systemd to wait this much longer, from now, for the agent to stop. */
  extendTimeout(ms: number): void {
    this.notify(`EXTEND_TIMEOUT_USEC=${1000 * ms}`);
  }

  private notify(message: string): void {
    if (this.environment.socket === undefined) return;
    if (this.notifier === undefined || this.notifier.exitCode !== null || this.notifier.signalCode !== null)
      this.notifier = this.startNotifier(this.environment.socket);
    this.notifier.stdin?.write(`${message}\n`);
  }

  // The child and its pipe are unreferenced, so that they do not keep the agent from exiting.
  private startNotifier(socket: string): ChildProcess {
    const notifier = spawn(join(this.nativeDirectory, 'krg-notify'), [String(process.pid)], {
      stdio: ['pipe', 'ignore', 'inherit'],
      env: { ...process.env, NOTIFY_SOCKET: socket },
    });
    notifier.on('error', () => undefined); // If notifications stop, systemd kills and restarts the agent.
    notifier.stdin?.on('error', () => undefined);
    notifier.unref();
    (notifier.stdin as unknown as { unref?: () => void } | null)?.unref?.();
    return notifier;
  }
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, ' ');
}
