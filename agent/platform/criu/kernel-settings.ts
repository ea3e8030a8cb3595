// Checks the kernel settings of this node that can prevent a CRIU dump or restore. The settings are read on
// each call, because an administrator can change them at any time.
import { existsSync, readFileSync } from 'node:fs';
import { readMaxDescriptors } from '../linux/proc/machine';
import { attempt } from '../linux/proc/proc';
import { refusal, type Refusal } from '../../../proto/errors';

const USERFAULTFD_DEVICE = '/dev/userfaultfd'; // since Linux 6.1; often missing in containers
// Values of ptrace_scope in the Yama security module. With 2, tracing requires CAP_SYS_PTRACE. With 3,
// tracing is disabled entirely.
const PTRACE_SCOPE_ADMIN_ONLY = 2;
const PTRACE_SCOPE_DISABLED = 3;
const CRIU_DESCRIPTORS = 32; // descriptors that CRIU needs for itself
const FD_TABLE_STEP = 128;

function readSysctl(name: string): number {
  return Number(attempt(() => readFileSync(`/proc/sys/${name}`, 'latin1')) ?? 0);
}

/**
 * Returns a refusal if Yama forbids the ptrace calls that CRIU needs, and otherwise undefined.
 * `isUnprivileged` means that CRIU runs with a user's credentials.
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
 * Returns a refusal if CRIU cannot restore a process tree whose highest descriptor number is `highest`. CRIU
 * places its own descriptors above those of the tree, and the descriptor table grows only in steps of
 * `FD_TABLE_STEP`.
 */
export function descriptorLimitReason(
  highest: number,
  maxDescriptors = readMaxDescriptors(),
): Refusal | undefined {
  return highest + CRIU_DESCRIPTORS > maxDescriptors - (maxDescriptors % FD_TABLE_STEP)
    ? refusal('descriptor-number-too-high', { fd: highest, limit: maxDescriptors })
    : undefined;
}

/**
 * Returns the reason why this node, called `name` in the message, cannot be the target of a post-copy
 * migration, or an empty string if it can. Post-copy fetches memory after the process has resumed, and needs
 * userfaultfd.
 */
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
