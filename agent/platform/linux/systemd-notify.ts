// What the agent tells the service manager that started it, if any (sd_notify(3)). krg-notify says it, for
// Node.js has no Unix datagrams.
import { type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { spawn } from './child-process';

/**
 * What systemd puts into the environment of a service; the agent's own is cleared of it, so that nothing it
 * starts speaks in its name.
 */
export interface ServiceEnvironment {
  readonly socket: string | undefined;
  /**
   * How soon the manager ends an agent that says nothing, in ms; undefined: it does not watch this process.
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

export class SystemdNotify {
  private notifier: ChildProcess | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly nativeDirectory: string,
    private readonly environment: ServiceEnvironment,
  ) {}

  /**
   * The agent serves; from now on the manager hears three times within its limit that the event loop turns.
   */
  ready(status: string): void {
    this.notify(`READY=1\tSTATUS=${oneLine(status)}`);
    const { watchdogMs } = this.environment;
    if (watchdogMs !== undefined)
      this.timer ??= setInterval(() => this.notify('WATCHDOG=1'), watchdogMs / 3).unref();
  }

  /**
   * `nowUs`: of CLOCK_MONOTONIC, by which a Type=notify-reload unit tells this reload from the one before.
   */
  reloading(nowUs: bigint): void {
    this.notify(`RELOADING=1\tMONOTONIC_USEC=${nowUs}`);
  }

  stopping(): void {
    clearInterval(this.timer);
    // krg-notify ends after us: of one that is gone the manager would not know whose word it was
    this.notify('STOPPING=1');
  }

  private notify(message: string): void {
    if (this.environment.socket === undefined) return;
    if (this.notifier === undefined || this.notifier.exitCode !== null || this.notifier.signalCode !== null)
      this.notifier = this.startNotifier(this.environment.socket);
    this.notifier.stdin?.write(`${message}\n`);
  }

  // It must not keep the agent from ending.
  private startNotifier(socket: string): ChildProcess {
    const notifier = spawn(join(this.nativeDirectory, 'krg-notify'), [], {
      stdio: ['pipe', 'ignore', 'inherit'],
      env: { ...process.env, NOTIFY_SOCKET: socket },
    });
    notifier.on('error', () => undefined); // the manager ends an agent that does not speak, and starts the next
    notifier.stdin?.on('error', () => undefined);
    notifier.unref();
    (notifier.stdin as unknown as { unref?: () => void } | null)?.unref?.();
    return notifier;
  }
}

function oneLine(text: string): string {
  return text.replace(/\s+/g, ' ');
}
