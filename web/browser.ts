// Opens krgview's one-time URL in the desktop browser of the local user. Called by web/krgview.ts.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isAbsolute, join } from 'node:path';

/** The redirect file is deleted after this time, which equals the lifetime of the URL. */
const REDIRECT_LIFETIME_MS = 60_000;

/**
 * Returns whether to open a browser: a graphical display must be available, and the user must not be root,
 * because the browser would then run with root privileges.
 */
export function hasDisplay({ DISPLAY = '', WAYLAND_DISPLAY = '' }: NodeJS.ProcessEnv, uid: number): boolean {
  return uid !== 0 && DISPLAY + WAYLAND_DISPLAY !== '';
}

/**
 * Opens `address` through a private HTML file that redirects to the address. The address contains a secret,
 * and any user could read a command-line argument of the browser with `ps`. If the file's folder cannot be
 * created, no browser opens; the caller prints the address in any case.
 *
 * @returns a function that deletes the file
 */
export function openBrowser(address: string, environment: NodeJS.ProcessEnv): () => void {
  const folder = makeFolder([environment['XDG_RUNTIME_DIR'] ?? '', tmpdir()]);
  if (folder === undefined) return () => undefined;
  const file = join(folder, 'krg.html');
  writeFileSync(file, redirectPage(address), { mode: 0o600, flag: 'wx' });
  const browser = spawn('xdg-open', [file], { env: environment, stdio: 'ignore', detached: true });
  browser.on('error', () => undefined); // not fatal: the caller also prints the address
  browser.unref();
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  setTimeout(remove, REDIRECT_LIFETIME_MS).unref();
  return remove;
}

// Creates a private folder in the first usable candidate. After `su`, XDG_RUNTIME_DIR still belongs to the
// previous user, so a fallback is needed.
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
