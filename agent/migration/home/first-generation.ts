// Chooses the generation that a process tree gets with its first commit on the home node. PIDs are reused, and the
// messages, records and cgroups of an ended tree can outlast the tree. With a random first generation, the PID and
// the generation together identify one tree. See docs/design/migration-protocol.md.
import { randomInt } from 'node:crypto';

// The shim takes a generation as a signed 32-bit number, so this bound leaves each tree 2^30 migrations.
const FIRST_GENERATION_LIMIT = 2 ** 30;

/** Returns an unpredictable positive generation. Each attempt at a first migration or a launch draws its own. */
export function drawFirstGeneration(): number {
  return randomInt(1, FIRST_GENERATION_LIMIT);
}
