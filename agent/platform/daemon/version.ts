// The versions that krg's package.json declares: the version of this agent, which is reported to other nodes
// and shown to administrators, and the tested versions of CRIU.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { CriuRange } from '../../../proto/criu-versions';

/** Returns this agent's krg version, or "unknown". A cluster runs several versions during an upgrade. */
export function agentVersion(): string {
  return readManifest()?.version ?? 'unknown';
}

/** Returns the CRIU versions that krg was tested with. Throws if package.json is missing. */
export function testedCriuRange(): CriuRange {
  const range = readManifest()?.criu;
  if (range === undefined) throw new Error("krg's package.json is missing or incomplete: reinstall krg");
  return range;
}

// Two locations are tried, because this file is one directory deeper after compilation into dist/.
function readManifest(): { version: string; criu?: CriuRange } | undefined {
  const file = ['../../..', '../../../..']
    .map((folder) => join(__dirname, folder, 'package.json'))
    .find((path) => existsSync(path));
  return file === undefined ? undefined : (JSON.parse(readFileSync(file, 'utf8')) as { version: string });
}
