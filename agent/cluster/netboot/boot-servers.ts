// Supervises the two programs that serve PXE clients from the CA node: the HTTP file server
// (file-server-main.ts), and dnsmasq for DHCP and TFTP. Both programs die with the agent, even after a
// crash. If either program exits, both are restarted.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { execFile, startProgram } from '../../platform/linux/child-process';
import { dropPrivilegesPrefix } from '../../platform/linux/unprivileged';
import { dnsmasqArguments, FILE_PORT, type BootInterface } from './boot-files';
import type { DhcpRange } from './dhcp-range';

/** Installed by Debian's dnsmasq-base package, which also creates the `dnsmasq` user. */
export const DNSMASQ = '/usr/sbin/dnsmasq';
const USER = 'dnsmasq';
const BIND_CAPABILITIES = ['net_bind_service'];
// dnsmasq does not start without these
const DNSMASQ_CAPABILITIES = [...BIND_CAPABILITIES, 'net_admin', 'net_raw'];
const DIE_WITH_PARENT = ['--pdeathsig', 'KILL'];
const START_TIMEOUT_MS = 10_000;
const RESTART_DELAY_MS = 10_000;
const CONFLICT_CHECK_INTERVAL_MS = 10_000;
const STDERR_TAIL_LENGTH = 500;

export interface BootSetup {
  readonly bootInterface: BootInterface;
  /**
   * The files that the file server serves. They are world-readable, but unprivileged users cannot traverse
   * the path to the directory, so the server enters the directory before dropping its privileges.
   */
  readonly imageDirectory: string;
  readonly bootDirectory: string;
  /** Present if krg assigns the addresses itself. */
  readonly dhcp?: DhcpSetup | undefined;
}

export interface DhcpSetup {
  readonly range: DhcpRange;
  /** The directory for dnsmasq's lease file. The directory belongs to dnsmasq, so the agent never reads it. */
  readonly leaseDirectory: string;
  /** Probes the network, and returns the reason to stop serving if another server answers. */
  readonly findConflict: () => Promise<string | undefined>;
}

interface BootServer {
  readonly kill: () => void;
  /** Resolves with the reason when the program has exited. */
  readonly exited: Promise<string>;
}

export class BootServers {
  /** The reason why the servers are not running, or the empty string while they run. */
  failureReason = '';
  /** Resolves when the first attempt to start the servers has succeeded or failed. */
  readonly firstAttempt: Promise<void>;
  private running: BootServer[] = [];
  private readonly stopping = new AbortController();
  private readonly done: Promise<void>;

  /**
   * Starts the servers, and keeps restarting them until `stop` is called.
   *
   * @param prepare called before each attempt, because the interface may appear late or change its address
   * @param onError called for each failure that differs from the previous failure
   */
  constructor(
    private readonly prepare: () => Promise<BootSetup>,
    private readonly onError: (failureReason: string) => void,
  ) {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.firstAttempt = promise;
    this.done = this.run(resolve);
  }

  private async run(onAttempted: () => void): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      try {
        await this.start(await this.prepare());
        this.failureReason = '';
        onAttempted();
        this.fail(await Promise.race(this.running.map(({ exited }) => exited)));
      } catch (error) {
        this.fail(error instanceof Error ? error.message : String(error));
      }
      for (const { kill } of this.running) kill();
      await Promise.all(this.running.map(({ exited }) => exited));
      this.running = [];
      onAttempted();
      await pause(RESTART_DELAY_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  private fail(reason: string): void {
    if (this.stopping.signal.aborted || this.failureReason === reason) return;
    this.failureReason = reason;
    this.onError(reason);
  }

  // Starts the file server first, so that dnsmasq never advertises files that are not yet available.
  private async start({ bootInterface, imageDirectory, bootDirectory, dhcp }: BootSetup): Promise<void> {
    const fileServer = [process.execPath, join(__dirname, 'file-server-main.js'), bootInterface.address];
    await this.startOne('the file server', [
      ...[
        'env',
        `--chdir=${imageDirectory}`,
        ...dropPrivilegesPrefix(USER, BIND_CAPABILITIES),
        ...DIE_WITH_PARENT,
      ],
      ...[...fileServer, String(FILE_PORT)],
    ]);
    if (dhcp !== undefined)
      await execFile('install', ['-d', '-o', USER, '-m', '700', dhcp.leaseDirectory], {
        timeout: START_TIMEOUT_MS,
      });
    await this.startOne('dnsmasq', [
      ...['env', `--chdir=${dhcp?.leaseDirectory ?? '/'}`],
      ...[...dropPrivilegesPrefix(USER, DNSMASQ_CAPABILITIES), ...DIE_WITH_PARENT],
      ...[DNSMASQ, ...dnsmasqArguments(bootDirectory, bootInterface, dhcp?.range)],
    ]);
    if (dhcp !== undefined) this.running.push(watchForConflict(dhcp));
  }

  /**
   * Starts a program, and resolves when the program prints "started" to stderr. Rejects if the program exits
   * first or times out.
   */
  private async startOne(name: string, [program = '', ...args]: readonly string[]): Promise<void> {
    const { stderr, ended, kill } = await startProgram(program, args, { streams: ['stderr'] });
    let stderrTail = '';
    const stderrClosed = new Promise((resolve) => stderr.on('error', () => undefined).once('close', resolve));
    const exited = Promise.all([ended, stderrClosed]).then(
      () => `${name} exited: ${stderrTail.trim().split('\n').at(-1) || 'no error message'}`,
    );
    const server = { kill: () => kill('SIGKILL'), exited }; // neither program needs cleanup
    this.running.push(server);
    const ready = new Promise<undefined>((resolve) => {
      stderr.setEncoding('utf8').on('data', (text: string) => {
        stderrTail = (stderrTail + text).slice(-STDERR_TAIL_LENGTH);
        if (/\bstarted\b/.test(stderrTail)) resolve(undefined);
      });
    });
    const timer = setTimeout(server.kill, START_TIMEOUT_MS);
    if (this.stopping.signal.aborted) server.kill();
    const failure = await Promise.race([ready, exited]);
    clearTimeout(timer);
    if (failure !== undefined) throw new Error(failure);
  }

  /** Kills both programs, and resolves when they have exited. */
  async stop(): Promise<void> {
    this.stopping.abort();
    for (const { kill } of this.running) kill();
    await this.done;
  }
}

/**
 * Returns a pseudo-server that exits when another DHCP server appears, for example because someone has
 * connected the switch to the office network. The exit stops the real servers.
 */
function watchForConflict({ findConflict }: DhcpSetup): BootServer {
  const killed = new AbortController();
  const watch = async (): Promise<string> => {
    for (;;) {
      await pause(CONFLICT_CHECK_INTERVAL_MS, undefined, { signal: killed.signal });
      const conflict = await findConflict();
      if (conflict !== undefined) return conflict;
    }
  };
  return { kill: () => killed.abort(), exited: watch().catch(String) };
}
