// Tests which kernels may run a tree that an untrusted node has controlled.
import { kernelNeededForTaint } from '../../../../../agent/platform/linux/kernel-features';

test.each([
  ['5.15.0-100-generic', true, '6.9'],
  ['6.1.0-28-amd64', false, '6.9'],
  ['6.1.0-50-amd64', true, undefined],
  ['6.8.0-31-generic', false, '6.9'],
  ['6.12.1', false, undefined],
])(
  'Linux %s (backported socket collector: %s) needs an upgrade to %s',
  async (release, hasBackport, needed) => {
    expect(await kernelNeededForTaint(release, () => Promise.resolve(hasBackport))).toBe(needed);
  },
);
