// Debian's Chromium, for the tests and pictures of the page.
import { existsSync } from 'node:fs';
import { chromium, type Browser } from 'playwright-core';

const CHROMIUM = '/usr/bin/chromium';

/** Why there is no browser; undefined: there is one. */
export const skipReason = existsSync(CHROMIUM)
  ? undefined
  : 'Chromium is not installed: apt-get install chromium';

export function openBrowser(): Promise<Browser> {
  const args = ['--no-sandbox', '--force-color-profile=srgb', '--disable-gpu'];
  return chromium.launch({ executablePath: CHROMIUM, args });
}
