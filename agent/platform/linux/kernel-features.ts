// The kernel versions that krg and its optional features need, for `krgadm doctor`. See
// docs/reference/kernels.md for the complete list.

/** The oldest supported kernel. */
export const MIN_KERNEL = '5.15';

/** The oldest kernel that can confine a tainted tree; see native/lib/confine-guest.c. */
export const MIN_CONFINEMENT_KERNEL = '5.19';

/** The features that need a newer kernel than `MIN_KERNEL`, oldest first. */
export const KERNEL_FEATURES: readonly { readonly since: string; readonly feature: string }[] = [
  { since: MIN_CONFINEMENT_KERNEL, feature: 'accepting processes that have run on an untrusted node' },
  { since: '6.1', feature: "post-copy of ordinary users' processes" },
  { since: '6.7', feature: 'pre-copy without soft-dirty page tracking' },
  { since: '6.9', feature: 'recovery from a killed homefs worker' },
  { since: '6.12', feature: 'blocking signals from processes that have run on an untrusted node' },
  { since: '6.14', feature: 'protection of PID ranges from fork storms' },
  { since: '6.15', feature: 'krgwait for processes that were already reaped' },
];

/** Returns whether a kernel release, such as `6.1.0-28-amd64`, is `version` (MAJOR.MINOR) or later. */
export function isKernelAtLeast(release: string, version: string): boolean {
  const rank = (text: string): number => {
    const [major = 0, minor = 0] = text.split('.').map((part) => Number.parseInt(part, 10));
    return major * 1000 + minor;
  };
  return rank(release) >= rank(version);
}
