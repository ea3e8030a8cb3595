// Which version of krg this agent is, for the other nodes and the people who look at them: while a cluster is
// upgraded there are several.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The version in the package.json above this file, which lies one folder deeper once it is compiled into
 * dist/.
 */
export function agentVersion(): string {
  const file = ['../../..', '../../../..']
    .map((folder) => join(__dirname, folder, 'package.json'))
    .find((path) => existsSync(path));
  return file === undefined
    ? 'unknown'
    : (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version;
}
