// The two programs that serve machines which boot from the network: the file server, and dnsmasq, which says what to
// boot. Both end with the agent, however that ends, and are started again when one of them has ended.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { startProgram } from '../../platform/linux/child-process';
import { dropPrivilegesPrefix } from '../../platform/linux/unprivileged';
import { dnsmasqArguments, FILE_PORT, type BootInterface } from './boot-files';

/** Of Debian's package dnsmasq-base, with which its user comes along. */
export const DNSMASQ = '/usr/sbin/dnsmasq';
const USER = 'dnsmasq';
const BIND_CAPABILITIES = ['net_bind_service'];
const DNSMASQ_CAPABILITIES = [...BIND_CAPABILITIES, 'net_admin', 'net_raw']; // without which dnsmasq does not start
const DIE_WITH_PARENT = ['--pdeathsig', 'KILL'];
const START_TIMEOUT_MS = 10_000;
const RESTART_DELAY_MS = 10_000;
const STDERR_TAIL_LENGTH = 500;

export interface BootSetup {
  readonly bootInterface: BootInterface;
  /** Who has no rights may read what is in it, but does not find the way there. */
  readonly imageDirectory: string;
  readonly bootDirectory: string;
}

interface BootServer {
  readonly kill: () => void;
  /** Resolves with why, when it has ended. */
  readonly exited: Promise<string>;
}

export class BootServers {
  /** Why machines are not served now; empty: they are. */
  trouble = '';
  /** Resolves when they serve, or do not at the first attempt. */
  readonly firstAttempt: Promise<void>;
  private running: BootServer[] = [];
  private readonly stopping = new AbortController();
  private readonly done: Promise<void>;

  /**
   * `prepare` is called at each attempt, for an interface may come late and have another address; `complain` with each
   * new trouble.
   */
  constructor(
    private readonly prepare: () => Promise<BootSetup>,
    private readonly onError: (trouble: string) => void,
  ) {
    let firstAttempt: () => void = () => undefined;
    this.firstAttempt = new Promise((resolve) => (firstAttempt = resolve));
    this.done = this.run(firstAttempt);
  }

  private async run(onAttempted: () => void): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      try {
        await this.start(await this.prepare());
        this.trouble = '';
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
    if (this.stopping.signal.aborted || this.trouble === reason) return;
    this.trouble = reason;
    this.onError(reason);
  }

  // First the files: nobody is to be told of what is not served.
  private async start({ bootInterface, imageDirectory, bootDirectory }: BootSetup): Promise<void> {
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
    await this.startOne('dnsmasq', [
      ...[...dropPrivilegesPrefix(USER, DNSMASQ_CAPABILITIES), ...DIE_WITH_PARENT],
      ...[DNSMASQ, ...dnsmasqArguments(bootDirectory, bootInterface)],
    ]);
  }

  /** Resolves when it serves; rejects when it does not. */
  private async startOne(name: string, [program = '', ...args]: readonly string[]): Promise<void> {
    const { stderr, ended, kill } = await startProgram(program, args, { streams: ['stderr'] });
    let stderrTail = '';
    const stderrClosed = new Promise((resolve) => stderr.on('error', () => undefined).once('close', resolve));
    const exited = Promise.all([ended, stderrClosed]).then(
      () => `${name} exited: ${stderrTail.trim().split('\n').at(-1) || 'no error message'}`,
    );
    const server = { kill: () => kill('SIGKILL'), exited }; // neither has anything to put in order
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

  /** Resolves when nothing of them is left. */
  async stop(): Promise<void> {
    this.stopping.abort();
    for (const { kill } of this.running) kill();
    await this.done;
  }
}
