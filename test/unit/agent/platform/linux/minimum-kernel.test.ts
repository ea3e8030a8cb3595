// Tests the check of the kernel's version at the start of a root agent.
import { requireSupportedKernel } from '../../../../../agent/platform/linux/kernel-features';

test.each(['5.15.0-91-generic', '5.19.17', '6.0.12'])('refuses Linux %s, and names the remedy', (release) => {
  expect(() => requireSupportedKernel(release)).toThrow(
    `krg needs Linux 6.1 or later, and this machine runs ${release}. Boot a newer kernel`,
  );
});

test.each(['6.1.0-28-amd64', '6.12.1', '7.0.0-rc1'])('accepts Linux %s', (release) => {
  expect(() => requireSupportedKernel(release)).not.toThrow();
});
