// Which of the flags of /proc/cpuinfo a program can notice: instructions it may have chosen when it started.
// Pure.

import { readCpuFeatures } from './proc/machine';

// Names as in arch/x86/include/asm/cpufeatures.h. What only concerns the kernel is left out (errata,
// virtualization, power, performance counters): it differs between equal CPUs by version and settings.
const USER_VISIBLE_FLAGS = new RegExp(
  `^(${[
    'fpu',
    'tsc',
    'cx8',
    'cx16',
    'cmov',
    'clflush',
    'clflushopt',
    'clwb',
    'clzero',
    'cldemote',
    'mmx',
    'mmxext',
    'fxsr',
    'fxsr_opt',
    'sse',
    'sse2',
    'pni',
    'ssse3',
    'sse4_1',
    'sse4_2',
    'sse4a',
    'misalignsse',
    '3dnow\\w*',
    'avx\\w*',
    'fma',
    'fma4',
    'f16c',
    'xop',
    'tbm',
    'bmi1',
    'bmi2',
    'abm',
    'popcnt',
    'movbe',
    'adx',
    'aes',
    'vaes',
    'pclmulqdq',
    'vpclmulqdq',
    'gfni',
    'sha\\w*',
    'sm3',
    'sm4',
    'rdrand',
    'rdseed',
    'rdtscp',
    'rdpid',
    'lahf_lm',
    'nopl',
    'sep',
    'syscall',
    'lm',
    'erms',
    'fsrm',
    'fzrm',
    'fsrs',
    'fsrc',
    'fsgsbase',
    'rtm',
    'hle',
    'xsave\\w*',
    'amx_\\w+',
    'ospke',
    'pku',
    'movdiri',
    'movdir64b',
    'serialize',
    'waitpkg',
    'enqcmd',
    'user_shstk',
    'ibt',
    'umip',
    'wbnoinvd',
    'tsxldtrk',
    'cmpccxadd',
    'raoint',
    'prefetchi',
    '3dnowprefetch',
    'apx\\w*',
  ].join('|')})$`,
);

/** Those flags that a program needs once it has seen them. */
export function userVisibleFeatures(flags: readonly string[]): string[] {
  return flags.filter((flag) => USER_VISIBLE_FLAGS.test(flag));
}

const MAX_LISTED = 5; // of the missing ones; more does not help a person

/** That a CPU has not all that is needed, in words that follow "its"; undefined: it has. */
export function describeMissingFeatures(
  needed: readonly string[],
  present: readonly string[],
): string | undefined {
  const available = new Set(present);
  const missing = needed.filter((feature) => !available.has(feature));
  return missing.length > 0 ? `CPU lacks ${missing.slice(0, MAX_LISTED).join(', ')}` : undefined;
}

// The instructions of this machine's CPU. They do not change while the agent runs, so they are read once.

let cachedFeatures: string[] | undefined;

/** What programs here may have come to rely on. */
export function localCpuFeatures(): string[] {
  return (cachedFeatures ??= userVisibleFeatures(readCpuFeatures()));
}
