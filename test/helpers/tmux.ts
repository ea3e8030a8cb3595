// A shell of a lab node in a real terminal (tmux): what a person types there and what the screen then shows.
import { execFileSync, spawnSync } from 'node:child_process';
import type { Lab } from './lab';
import { eventually } from './migration';

export class Terminal {
  #lines = 0;

  constructor(private readonly socket: string) {}

  /** Opens a window of 90 by 24 with an interactive bash in the node, and waits for its prompt. */
  async open(lab: Lab, node: string): Promise<void> {
    this.#tmux('new-session', '-d', '-x', '90', '-y', '24', `${lab.execCommand(node)} bash --norc`);
    await this.waitForPrompt();
  }

  /** Keys in tmux's names (`Enter`, `C-c`, `F5`); anything else is typed as it stands. */
  type(...keys: string[]): void {
    this.#tmux('send-keys', ...keys);
  }

  /**
   * Has the shell clear the screen and run a line. Resolves when the old screen is gone, which would else pass for
   * what this line shows: the window's title tells, for it is not on the screen.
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

  /** The screen, once it satisfies; fails with the last one. */
  async waitForScreen(expected: RegExp | ((screen: string) => boolean)): Promise<string> {
    return eventually(
      () => Promise.resolve(this.#tmux('capture-pane', '-p')),
      (text) => (expected instanceof RegExp ? expected.test(text) : expected(text)),
    );
  }

  /** Whether programs have left it as it was: first screen, cursor to be seen, long lines running on. */
  modes(): string {
    return this.#tmux(
      'display-message',
      '-p',
      'second screen #{alternate_on}, cursor #{cursor_flag}, wrap #{wrap_flag}',
    ).trim();
  }

  /** The screen with its colours, as escape sequences. */
  screenWithColors(): string {
    return this.#tmux('capture-pane', '-p', '-e');
  }

  /** From now on everything that programs send to the terminal goes into this file, too. */
  record(path: string): void {
    this.#tmux('pipe-pane', `cat >> ${path}`);
  }

  /** The shell has its terminal back. */
  async waitForPrompt(): Promise<string> {
    return this.waitForScreen(/bash-\S+[#$]\n*$/);
  }

  close(): void {
    spawnSync('tmux', ['-L', this.socket, 'kill-server']); // it may have gone with its last shell
  }

  #tmux(...args: string[]): string {
    return execFileSync('tmux', ['-L', this.socket, '-f', '/dev/null', ...args], { encoding: 'utf8' });
  }
}
