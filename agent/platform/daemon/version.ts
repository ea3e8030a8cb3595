// The krg version of this agent, which is reported to other nodes and shown to administrators. A cluster runs
// several versions during an upgrade.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Returns the version from krg's package.json, or "unknown". Two locations are tried, because this file is
 * one directory deeper after compilation into dist/.
 */
export function agentVersion(): string {
  const file = ['../../..', '../../../..']
    .map((folder) => join(__dirname, folder, 'package.json'))
    .find((path) => existsSync(path));
  return file === undefined
    ? 'unknown'
    : (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
}
