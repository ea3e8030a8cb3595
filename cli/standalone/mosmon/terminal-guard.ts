// Takes over the terminal for mosmon, the terminal load monitor, and restores the terminal when the process
// ends or is suspended: by a key, a handled signal, an uncaught exception or a normal exit.
import { StringDecoder } from 'node:string_decoder';
import type { Screen } from './screen';

/** Callbacks for terminal input and signals. */
export interface Handlers {
  input(text: string): void;
  redraw(): void;
  /** Called when a termination signal arrives or the terminal hangs up. */
  end(signal: ExitSignal): void;
}

type ExitSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGQUIT';
const EXIT_SIGNALS: readonly ExitSignal[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
/**
 * How long to wait for SIGTSTP to take effect. The kernel either stops the process immediately or, in an
 * orphaned process group, discards the signal. In the second case mosmon resumes after this delay.
 */
const STOP_MS = 200;

/** Connects a `Screen` to the process's input, signals and exit, including job control. */
export class TerminalGuard {
  private isActive = false;
  private readonly decoder = new StringDecoder('utf8');
  private readonly exitHandlers = new Map(
    EXIT_SIGNALS.map((signal) => [signal, (): void => this.handlers.end(signal)]),
  );

  constructor(
    private readonly screen: Screen,
    private readonly handlers: Handlers,
  ) {}

  /** Opens the screen and installs the handlers. The caller must call `end` later. */
  start(): void {
    const { stdin, stdout } = process;
    this.isActive = true;
    for (const [signal, handler] of this.exitHandlers) process.on(signal, handler);
    process.on('SIGTSTP', this.onStop).on('SIGCONT', this.resume);
    process.on('exit', this.onExit);
    // Restore the terminal before the handler that prints the exception runs. Otherwise the message would
    // vanish with the alternate screen.
    process.prependListener('uncaughtException', this.onExit);
    stdin.on('data', this.onData).on('error', this.onHangup);
    if (stdin.isTTY) stdin.on('end', this.onHangup);
    stdout.on('resize', this.onResize);
    this.screen.open();
  }

  /** Restores the terminal and removes the handlers, so that the process can exit. Idempotent. */
  end(): void {
    const { stdin, stdout } = process;
    this.isActive = false;
    this.screen.close();
    for (const [signal, handler] of this.exitHandlers) process.off(signal, handler);
    process.off('SIGTSTP', this.onStop).off('SIGCONT', this.resume);
    process.off('exit', this.onExit).off('uncaughtException', this.onExit);
    stdin.off('data', this.onData).off('error', this.onHangup).off('end', this.onHangup);
    stdin.pause();
    stdout.off('resize', this.onResize);
  }

  /**
   * Handles Ctrl-Z. A terminal in raw mode generates no signal, so this method sends SIGTSTP to the whole
   * process group, as the terminal would.
   */
  suspend(): void {
    this.stop(0);
  }

  // Restores the terminal and sends SIGTSTP to `pid` (0 for the process group). The handler must be removed
  // for the default action to stop the process. SIGSTOP would need no such step, but would stop the process
  // even if no shell exists to continue it.
  private stop(pid: number): void {
    this.screen.close();
    process.off('SIGTSTP', this.onStop);
    process.kill(pid, 'SIGTSTP');
    setTimeout(() => {
      if (this.isActive && !this.screen.isOpen) this.resume();
    }, STOP_MS).unref();
  }

  private readonly resume = (): void => {
    process.off('SIGTSTP', this.onStop).on('SIGTSTP', this.onStop);
    // Reopen and redraw everything. The shell has written to the terminal, the size may have changed, and
    // after an uncatchable SIGSTOP other programs may have changed the terminal's modes.
    this.screen.open();
    this.handlers.redraw();
  };

  private readonly onStop = (): void => this.stop(process.pid);
  private readonly onExit = (): void => this.screen.close();
  private readonly onHangup = (): void => this.handlers.end('SIGHUP');
  private readonly onData = (input: Buffer): void => this.handlers.input(this.decoder.write(input));

  private readonly onResize = (): void => {
    this.screen.clear();
    this.handlers.redraw();
  };
}
