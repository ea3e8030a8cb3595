// Runs an interactive shell on a lab node inside a real terminal (tmux), so that tests can type keys and
// inspect the screen as a user would.
import { execFileSync, spawnSync } from 'node:child_process';
import type { Lab } from './lab';
import { eventually } from './migration';

/**
 * A private tmux server with one window. The constructor argument is the server's socket name (`tmux -L`).
 */
export class Terminal {
  #lines = 0;

  constructor(private readonly socket: string) {}

  /** Opens a 90x24 window with an interactive bash on the node, and waits for the prompt. */
  async open(lab: Lab, node: string): Promise<void> {
    this.#tmux('new-session', '-d', '-x', '90', '-y', '24', `${lab.execCommand(node)} bash --norc`);
    await this.waitForPrompt();
  }

  /**
   * Sends keys. tmux key names such as `Enter`, `C-c` and `F5` are interpreted; any other string is typed
   * literally.
   */
  type(...keys: string[]): void {
    this.#tmux('send-keys', ...keys);
  }

  /**
   * Makes the shell clear the screen and run a command line. Resolves when the old screen contents are gone,
   * so that a test cannot mistake them for the new output. The shell signals that moment by setting the pane
   * title, which does not appear on the screen.
   */
  async run(line: string): Promise<void> {
    const title = `line${(this.#lines += 1)}`;
    this.type(`clear; printf '\\e]2;${title}\\a'; ${line}`, 'Enter');
    await eventually(
      () => Promise.resolve(this.#tmux('display-message', '-p', '#{pane_title}').trim()),
      (output) => output === title,
    );
  }

  resize(columns: number, rows: number): void {
    this.#tmux('resize-window', '-x', String(columns), '-y', String(rows));
  }

  /**
   * Waits until the screen matches `expected`, and returns the screen's text. On timeout, the error shows the
   * last screen.
   */
  async waitForScreen(expected: RegExp | ((screen: string) => boolean)): Promise<string> {
    return eventually(
      () => Promise.resolve(this.#tmux('capture-pane', '-p')),
      (text) => (expected instanceof RegExp ? expected.test(text) : expected(text)),
    );
  }

  /**
   * Describes the terminal modes that a full-screen program must restore on exit: alternate screen, cursor
   * visibility and line wrapping.
   */
  modes(): string {
    return this.#tmux(
      'display-message',
      '-p',
      'second screen #{alternate_on}, cursor #{cursor_flag}, wrap #{wrap_flag}',
    ).trim();
  }

  /** Returns the screen's text, including the escape sequences for colors. */
  screenWithColors(): string {
    return this.#tmux('capture-pane', '-p', '-e');
  }

  /** Appends all further terminal output to the file `path`. */
  record(path: string): void {
    this.#tmux('pipe-pane', `cat >> ${path}`);
  }

  /** Waits until the screen ends with a shell prompt. */
  async waitForPrompt(): Promise<string> {
    return this.waitForScreen(/bash-\S+[#$]\n*$/);
  }

  close(): void {
    // the server may already have exited with its last shell
    spawnSync('tmux', ['-L', this.socket, 'kill-server']);
  }

  #tmux(...args: string[]): string {
    return execFileSync('tmux', ['-L', this.socket, '-f', '/dev/null', ...args], { encoding: 'utf8' });
  }
}
