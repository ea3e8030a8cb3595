// The kernel versions that krg and its optional features need, for the agent's start and `krgadm doctor`. See
// docs/reference/kernels.md for the complete list.

/** The oldest supported kernel. */
export const MIN_KERNEL = '6.1';

/** The features that need a newer kernel than `MIN_KERNEL`, oldest first. */
export const KERNEL_FEATURES: readonly { readonly since: string; readonly feature: string }[] = [
  { since: '6.7', feature: 'pre-copy without soft-dirty page tracking' },
  { since: '6.9', feature: 'recovery from a killed homefs worker' },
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
