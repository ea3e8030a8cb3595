// What the kernel of this node is set to forbid CRIU. Read when it is asked: it can change at any time.
import { existsSync, readFileSync } from 'node:fs';
import { readMaxDescriptors } from '../linux/proc/machine';
import { attempt } from '../linux/proc/proc';
import { refusal, type Refusal } from '../../../proto/errors';

const USERFAULTFD_DEVICE = '/dev/userfaultfd'; // Linux 6.1; containers often have none
// of Yama, a security module: from 2 on only who has CAP_SYS_PTRACE may trace, from 3 on nobody
const PTRACE_SCOPE_ADMIN_ONLY = 2;
const PTRACE_SCOPE_DISABLED = 3;
const CRIU_DESCRIPTORS = 32; // of CRIU
const FD_TABLE_STEP = 128;

function readSysctl(name: string): number {
  return Number(attempt(() => readFileSync(`/proc/sys/${name}`, 'latin1')) ?? 0);
}

/**
 * Why no unit, or none whose CRIU has the rights of a user, can be moved, in a sentence that calls this node
 * "there"; undefined when it can.
 */
export function ptraceRefusalReason(
  isUnprivileged: boolean,
  scope = readSysctl('kernel/yama/ptrace_scope'),
): Refusal | undefined {
  if (scope >= PTRACE_SCOPE_DISABLED) return refusal('ptrace-disabled', { scope });
  return scope === PTRACE_SCOPE_ADMIN_ONLY && isUnprivileged
    ? refusal('ptrace-root-only', { scope })
    : undefined;
}

/**
 * Why CRIU cannot restore a unit that has this descriptor open, in such a sentence: it needs some above all others of
 * the unit, and the table of descriptors grows by whole pieces.
 */
export function descriptorLimitReason(
  highest: number,
  maxDescriptors = readMaxDescriptors(),
): Refusal | undefined {
  return highest + CRIU_DESCRIPTORS > maxDescriptors - (maxDescriptors % FD_TABLE_STEP)
    ? refusal('descriptor-number-too-high', { fd: highest, limit: maxDescriptors })
    : undefined;
}

/** Why memory cannot come after the images of a unit on the node `name`; empty when it can. */
export function postcopyUnavailableReason(
  name: string,
  isUnprivileged: boolean,
  hasUnprivilegedUserfaultfd = existsSync(USERFAULTFD_DEVICE) ||
    readSysctl('vm/unprivileged_userfaultfd') === 1,
): string {
  return hasUnprivilegedUserfaultfd || !isUnprivileged
    ? ''
    : `${name} has no ${USERFAULTFD_DEVICE}, which postcopy requires for non-root processes`;
}
