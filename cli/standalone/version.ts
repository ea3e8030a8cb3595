// Reads krg's version for the commands' `--version` output.
import { readFileSync } from 'node:fs';
import path from 'node:path';

/**
 * Returns the version from krg's package.json, or `unknown`. The compiled file in dist/ is one directory
 * deeper than the source file, so both locations are tried.
 */
export function toolVersion(): string {
  for (const folder of ['../..', '../../..']) {
    try {
      const { version } = JSON.parse(readFileSync(path.join(__dirname, folder, 'package.json'), 'utf8')) as {
        version: string;
      };
      return version;
    } catch {
      // No package.json in this directory; try the next.
    }
  }
  return 'unknown';
}
