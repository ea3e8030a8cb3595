// The kernel versions that krg and its optional features need, for the agent's start and `krgadm doctor`. See
// docs/reference/kernels.md for the complete list.
import { readFile } from 'node:fs/promises';

/** The oldest supported kernel. */
export const MIN_KERNEL = '6.1';

/** The oldest kernel that can confine a tainted tree; see native/lib/confine-guest.c. */
const MIN_CONFINEMENT_KERNEL = '5.19';

// Before this version, any process that closes a Unix socket collects the unreachable descriptors of all users. A
// tainted tree could block the agent there with a locked pipe. Some stable kernels have the newer collector too.
const BACKGROUND_COLLECTOR_KERNEL = '6.9';

/** The features that need a newer kernel than `MIN_KERNEL`, oldest first. */
export const KERNEL_FEATURES: readonly { readonly since: string; readonly feature: string }[] = [
  { since: '6.7', feature: 'pre-copy without soft-dirty page tracking' },
  { since: '6.9', feature: 'recovery from a killed homefs worker' },
  { since: BACKGROUND_COLLECTOR_KERNEL, feature: 'accepting tainted processes, unless backported' },
  { since: '6.12', feature: 'blocking signals from processes that have run on an untrusted node' },
  { since: '6.14', feature: 'protection of PID ranges from fork storms' },
  { since: '6.15', feature: 'krgwait for processes that were already reaped' },
];

/** @throws if the kernel `release` is older than `MIN_KERNEL` */
export function requireSupportedKernel(release: string): void {
  if (isKernelAtLeast(release, MIN_KERNEL)) return;
  throw new Error(
    `krg needs Linux ${MIN_KERNEL} or later, and this machine runs ${release}. Boot a newer kernel; on Ubuntu 22.04, install linux-generic-hwe-22.04.`,
  );
}

/** Returns whether a kernel release, such as `6.1.0-28-amd64`, is `version` (MAJOR.MINOR) or later. */
export function isKernelAtLeast(release: string, version: string): boolean {
  const rank = (text: string): number => {
    const [major = 0, minor = 0] = text.split('.').map((part) => Number.parseInt(part, 10));
    return major * 1000 + minor;
  };
  return rank(release) >= rank(version);
}

let backportCheck: Promise<boolean> | undefined;

// `__unix_gc` is the function that the newer collector runs in a kernel thread.
function hasCollectorBackport(): Promise<boolean> {
  backportCheck ??= readFile('/proc/kallsyms').then(
    (symbols) => symbols.includes(' __unix_gc\n'),
    () => {
      backportCheck = undefined;
      return false;
    },
  );
  return backportCheck;
}

/** Resolves with undefined if the running kernel, `release`, can confine a tainted tree, or else with a version that can. */
export async function kernelNeededForTaint(
  release: string,
  hasBackport = hasCollectorBackport,
): Promise<string | undefined> {
  const isSufficient =
    isKernelAtLeast(release, BACKGROUND_COLLECTOR_KERNEL) ||
    (isKernelAtLeast(release, MIN_CONFINEMENT_KERNEL) && (await hasBackport()));
  return isSufficient ? undefined : BACKGROUND_COLLECTOR_KERNEL;
}
