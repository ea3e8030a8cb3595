// Opens an address in the browser of whoever sits at this machine.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';

/** As long as an address is good for. */
const REDIRECT_LIFETIME_MS = 60_000;

/** Whether somebody sits in front of a screen here who can have a browser: root's would run with root's rights. */
export function hasDisplay({ DISPLAY = '', WAYLAND_DISPLAY = '' }: NodeJS.ProcessEnv, uid: number): boolean {
  return uid !== 0 && DISPLAY + WAYLAND_DISPLAY !== '';
}

/**
 * By a private file that leads there: an argument of the browser would be in everybody's `ps`. Returns what removes the
 * file. Where there can be none nothing is opened: the address is printed, too.
 */
export function openBrowser(address: string, environment: NodeJS.ProcessEnv): () => void {
  const folder = makeFolder([environment['XDG_RUNTIME_DIR'] ?? '', tmpdir()]);
  if (folder === undefined) return () => undefined;
  const file = join(folder, 'krg.html');
  writeFileSync(file, redirectPage(address), { mode: 0o600, flag: 'wx' });
  const browser = spawn('xdg-open', [file], { env: environment, stdio: 'ignore', detached: true });
  browser.on('error', () => undefined); // the address is printed, too
  browser.unref();
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  setTimeout(remove, REDIRECT_LIFETIME_MS).unref();
  return remove;
}

// After `su` the first is still that of somebody else.
function makeFolder(candidates: readonly string[]): string | undefined {
  for (const parent of candidates.filter(isAbsolute)) {
    try {
      return mkdtempSync(join(parent, 'krgview-'));
    } catch {
      continue;
    }
  }
  return undefined;
}

export function redirectPage(address: string): string {
  return `<!doctype html><meta charset="utf-8"><title>krg</title><meta http-equiv="refresh" content="0; url=${address}">\n`;
}
