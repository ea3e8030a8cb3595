// Drains the node before systemd shuts the machine down or suspends it. Two mechanisms complement each other:
//
// - A delay inhibitor makes logind announce a shutdown or suspend, and wait for the agent while all processes
//   still run. The wait is limited by logind's InhibitDelayMaxSec.
// - During a shutdown, systemd stops the agent before the network. The agent then drains again, which covers
//   a shutdown that bypasses logind, and the guests that needed more time.
//
// The agent reaches D-Bus only through systemd's own tools. See docs/admin/shutdown.md.
import type { ChildProcess } from 'node:child_process';
import type { AgentContext } from '../../context';
import { every } from '../../platform/daemon/ticker';
import { execFile, spawn } from '../../platform/linux/child-process';
import type { DrainService } from './drain-service';
import { detectShutdownMethod } from './shutdown';

type Dependencies = Pick<AgentContext, 'config' | 'log'>;
type Drainer = Pick<DrainService, 'depart'>;

const LOGIND = 'org.freedesktop.login1';
const MANAGER = [LOGIND, '/org/freedesktop/login1', `${LOGIND}.Manager`];
const PREPARE_SIGNALS = ['PrepareForShutdown', 'PrepareForSleep'];
const COMMAND_TIMEOUT_MS = 5000;
const REPAIR_INTERVAL_MS = 5000;
const REPORT_MARGIN_MS = 500; // for logging the outcome before logind stops waiting
const MAX_DELAY_MS = 900_000; // InhibitDelayMaxSec can be infinite
const STOP_MARGIN_MS = 20_000; // for the agent's own stop, as TimeoutStopSec in systemd/krgd.service

function hasSystemd(): boolean {
  const method = detectShutdownMethod();
  return method.ok && method.value === 'systemd';
}

/**
 * Drains the node if the agent is being stopped because the machine shuts down, but not for a restart or an
 * upgrade of the agent. Never rejects.
 */
export async function drainIfSystemStops(
  { config, log }: Dependencies,
  drainer: Drainer,
  extendStopTimeout: (ms: number) => void,
): Promise<void> {
  if (!hasSystemd()) return;
  try {
    const query = ['show', '--property=SystemState', '--value'];
    const { stdout } = await execFile('systemctl', query, { timeout: COMMAND_TIMEOUT_MS });
    if (stdout.trim() !== 'stopping') return;
    const deadlineMs = 1000 * config.drain.shutdown_deadline_s;
    extendStopTimeout(deadlineMs + STOP_MARGIN_MS);
    const notice = { cause: 'during a shutdown', deadlineMs, skipsOwnJobs: true };
    await drainer.depart(notice, new AbortController().signal);
  } catch (error) {
    log.error({ error: String(error) }, 'cannot drain the node before a shutdown');
  }
}

/** Starts to follow logind, if the machine runs systemd. Returns a function that stops doing so. */
export function watchLogind({ log }: Dependencies, drainer: Drainer): () => void {
  if (!hasSystemd()) return () => undefined;
  const watch = new LogindWatch(log, drainer);
  watch.check();
  const stopRepairs = every(REPAIR_INTERVAL_MS, log, () => watch.repair());
  return () => {
    stopRepairs();
    watch.close();
  };
}

// A signal only prompts a query of logind's properties, so a forged, repeated or reordered signal is
// harmless.
class LogindWatch {
  private monitor: ChildProcess | undefined;
  private inhibitor: ChildProcess | undefined;
  /** Set from logind's announcement until the machine has resumed or the shutdown was cancelled. */
  private departure: AbortController | undefined;
  private checks = Promise.resolve();
  private isCheckQueued = false;
  private isFailing = false;
  private isClosed = false;

  constructor(
    private readonly log: Dependencies['log'],
    private readonly drainer: Drainer,
  ) {}

  /** Restarts a tool that has exited, and notices the end of a suspend even if its signal was missed. */
  repair(): void {
    if (
      this.isFailing ||
      !isRunning(this.monitor) ||
      !isRunning(this.inhibitor) ||
      this.departure !== undefined
    )
      this.check();
  }

  /** Queues a query of logind. The queries run one at a time, so that the newest answer is applied last. */
  check(): void {
    if (this.isCheckQueued) return;
    this.isCheckQueued = true;
    this.checks = this.checks.then(async () => {
      this.isCheckQueued = false;
      try {
        await this.followLogind();
        this.isFailing = false;
      } catch (error) {
        if (!this.isFailing)
          this.log.warn({ error: String(error) }, 'cannot query logind; a suspend will not drain the node');
        this.isFailing = true;
      }
    });
  }

  private async followLogind(): Promise<void> {
    const { cause, delayMs } = await queryLogind();
    if (this.isClosed) return;
    if (!isRunning(this.monitor)) this.monitor = startMonitor(() => this.check());
    if (cause === undefined) {
      this.departure?.abort();
      this.departure = undefined;
      if (!isRunning(this.inhibitor)) this.inhibitor = startInhibitor();
    } else if (this.departure === undefined) {
      this.departure = new AbortController();
      const { inhibitor } = this;
      this.inhibitor = undefined;
      this.drainer
        .depart({ cause, deadlineMs: Math.max(0, delayMs - REPORT_MARGIN_MS) }, this.departure.signal)
        .catch((error: unknown) => this.log.error({ error: String(error) }, 'the drain failed'))
        .finally(() => inhibitor?.stdin?.end());
    }
  }

  close(): void {
    this.isClosed = true;
    this.monitor?.kill();
    this.inhibitor?.stdin?.end();
  }
}

// Returns what logind is preparing, if anything, and for how long logind waits for an inhibitor.
async function queryLogind(): Promise<{ readonly cause: string | undefined; readonly delayMs: number }> {
  const properties = ['PreparingForShutdown', 'PreparingForSleep', 'InhibitDelayMaxUSec'];
  const { stdout } = await execFile('busctl', ['get-property', ...MANAGER, ...properties], {
    timeout: COMMAND_TIMEOUT_MS,
  });
  const [, shutdown, sleep, delayUs] = /^b (\w+)\nb (\w+)\nt (\d+)$/m.exec(stdout) ?? [];
  if (delayUs === undefined) throw new Error(`unexpected output of busctl: ${stdout}`);
  const delayMs = Math.min(MAX_DELAY_MS, Number(delayUs) / 1000);
  if (shutdown === 'true') return { cause: 'before a shutdown', delayMs };
  return { cause: sleep === 'true' ? 'before a suspend' : undefined, delayMs };
}

// The kernel kills the monitor when the agent dies, because systemd lets the agent's children live on.
function startMonitor(onSignal: () => void): ChildProcess {
  const matches = PREPARE_SIGNALS.map((name) => `--match=type='signal',sender='${LOGIND}',member='${name}'`);
  const monitor = spawn('setpriv', ['--pdeathsig=KILL', 'busctl', 'monitor', ...matches], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  monitor.stdout.on('data', onSignal);
  return monitor.on('error', () => undefined); // `repair` tries again
}

// The inhibitor lasts until the standard input of `cat` is closed, by the agent or by the agent's death.
function startInhibitor(): ChildProcess {
  const options = [
    '--what=shutdown:sleep',
    '--mode=delay',
    '--who=krgd',
    '--why=Guests must leave this node',
  ];
  const inhibitor = spawn('systemd-inhibit', [...options, 'cat'], { stdio: ['pipe', 'ignore', 'ignore'] });
  return inhibitor.on('error', () => undefined); // `repair` tries again
}

function isRunning(child: ChildProcess | undefined): boolean {
  return child?.pid !== undefined && child.exitCode === null && child.signalCode === null;
}
