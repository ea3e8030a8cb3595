// Takes a terminal over and gives it back, whatever ends or suspends this process: keys, signals, an
// exception, exit.
import { StringDecoder } from 'node:string_decoder';
import type { Screen } from './screen';

/** What becomes of what the terminal and the system say. */
export interface Handlers {
  input(text: string): void;
  redraw(): void;
  /** A signal wants the end, or the terminal has gone. */
  end(signal: ExitSignal): void;
}

type ExitSignal = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGQUIT';
const EXIT_SIGNALS: readonly ExitSignal[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
/**
 * A stop comes at once, or not at all where no shell could undo it (an orphaned process group): then we go
 * on.
 */
const STOP_MS = 200;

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

  /** Opens the screen and listens. `end` must follow. */
  start(): void {
    const { stdin, stdout } = process;
    this.isActive = true;
    for (const [signal, handler] of this.exitHandlers) process.on(signal, handler);
    process.on('SIGTSTP', this.onStop).on('SIGCONT', this.resume);
    process.on('exit', this.onExit);
    // Before the handler that says what happened: it must not say so on the screen that vanishes.
    process.prependListener('uncaughtException', this.onExit);
    stdin.on('data', this.onData).on('error', this.onHangup);
    if (stdin.isTTY) stdin.on('end', this.onHangup);
    stdout.on('resize', this.onResize);
    this.screen.open();
  }

  /** Gives the terminal back and lets the process end. May be called again. */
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
   * Ctrl-Z, which a terminal in raw mode does not turn into a signal: stops all that it would have stopped.
   */
  suspend(): void {
    this.stop(0);
  }

  // The signal's own doing needs its handler gone. SIGSTOP would do without, but no shell might be there to
  // continue us.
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
    // The shell has written on the terminal, perhaps resized it, and a stop that could not be caught left it
    // to others.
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
