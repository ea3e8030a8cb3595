// Launches Debian's Chromium through Playwright, for the tests and screenshots of krgview (krg's web UI).
import { existsSync } from 'node:fs';
import { chromium, type Browser } from 'playwright-core';

const CHROMIUM = '/usr/bin/chromium';

/** The reason to skip browser tests, or undefined if Chromium is installed. */
export const skipReason = existsSync(CHROMIUM)
  ? undefined
  : 'Chromium is not installed: apt-get install chromium';

export function openBrowser(): Promise<Browser> {
  const args = ['--no-sandbox', '--force-color-profile=srgb', '--disable-gpu'];
  return chromium.launch({ executablePath: CHROMIUM, args });
}
