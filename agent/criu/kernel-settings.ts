// What the kernel of this node is set to forbid CRIU. Read when it is asked: it can change at any time.
import { existsSync, readFileSync } from 'node:fs';
import { readMostDescriptors } from '../linux/proc/machine';
import { attempt } from '../linux/proc/proc';
import { refusal, type Refusal } from '../../proto/errors';

const DEVICE = '/dev/userfaultfd'; // Linux 6.1; containers often have none
// of Yama, a security module: from 2 on only who has CAP_SYS_PTRACE may trace, from 3 on nobody
const ROOT_ALONE = 2;
const NOBODY = 3;
const OWN_DESCRIPTORS = 32; // of CRIU
const TABLE_PIECE = 128;

function readSetting(name: string): number {
  return Number(attempt(() => readFileSync(`/proc/sys/${name}`, 'latin1')) ?? 0);
}

/**
 * Why no unit, or none whose CRIU has the rights of a user, can be moved, in a sentence that calls this node
 * "there"; undefined when it can.
 */
export function tracingReason(
  isUsers: boolean,
  scope = readSetting('kernel/yama/ptrace_scope'),
): Refusal | undefined {
  if (scope >= NOBODY) return refusal('ptrace-disabled', { scope });
  return scope === ROOT_ALONE && isUsers ? refusal('ptrace-root-only', { scope }) : undefined;
}

/**
 * Why CRIU cannot restore a unit that has this descriptor open, in such a sentence: it needs some above all others of
 * the unit, and the table of descriptors grows by whole pieces.
 */
export function descriptorReason(highest: number, most = readMostDescriptors()): Refusal | undefined {
  return highest + OWN_DESCRIPTORS > most - (most % TABLE_PIECE)
    ? refusal('descriptor-number-too-high', { fd: highest, limit: most })
    : undefined;
}

/** Why memory cannot come after the images of a unit on the node `name`; empty when it can. */
export function noLazyReason(
  name: string,
  isUsers: boolean,
  isOpenToAll = existsSync(DEVICE) || readSetting('vm/unprivileged_userfaultfd') === 1,
): string {
  return isOpenToAll || !isUsers
    ? ''
    : `${name} has no ${DEVICE}, without which memory of users cannot follow`;
}
