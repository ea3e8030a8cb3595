// Equal CPUs with other mitigations are equal; what a program may have chosen counts.
import { userVisibleFeatures } from '../../../../../agent/platform/linux/cpu-features';

test('instructions count, what concerns the kernel does not', () => {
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
