// Tests the filter for CPU flags. Only features that a program may use affect migration, so CPUs that differ
// only in mitigations count as equal.
import { userVisibleFeatures } from '../../../../../agent/platform/linux/cpu-features';

test('keeps instruction set flags and drops flags that concern only the kernel', () => {
  expect(
    userVisibleFeatures([
      'fpu',
      'avx2',
      'avx512f',
      'sse4_2',
      'ibrs',
      'md_clear',
      'vmx',
      'constant_tsc',
      'hypervisor',
      'xsavec',
      '',
    ]),
  ).toEqual(['fpu', 'avx2', 'avx512f', 'sse4_2', 'xsavec']);
});
