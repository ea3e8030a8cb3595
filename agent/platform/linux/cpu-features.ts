// Selects and compares the /proc/cpuinfo flags that user programs can depend on. A program may choose its
// instructions at startup, so it can migrate only to a node whose CPU has at least the same features.

import { readCpuFeatures } from './proc/machine';

// The names are from the kernel's arch/x86/include/asm/cpufeatures.h. Flags that concern only the kernel
// (errata, virtualization, power management, performance counters) are omitted, because they differ between
// identical CPUs with the kernel's version and settings.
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

/** Filters cpuinfo flags down to the features that a running program may have come to depend on. */
export function userVisibleFeatures(flags: readonly string[]): string[] {
  return flags.filter((flag) => USER_VISIBLE_FLAGS.test(flag));
}

const MAX_LISTED = 5; // a longer list of missing features would not help the user

/**
 * Returns a message fragment that starts with "CPU" and lists up to `MAX_LISTED` missing features, or
 * undefined if all needed features are present.
 */
export function describeMissingFeatures(
  needed: readonly string[],
  present: readonly string[],
): string | undefined {
  const available = new Set(present);
  const missing = needed.filter((feature) => !available.has(feature));
  return missing.length > 0 ? `CPU lacks ${missing.slice(0, MAX_LISTED).join(', ')}` : undefined;
}

// CPU features do not change while the agent runs, so they are read only once.

let cachedFeatures: string[] | undefined;

/** Returns the features of this node's CPU that programs may depend on. */
export function localCpuFeatures(): string[] {
  return (cachedFeatures ??= userVisibleFeatures(readCpuFeatures()));
}
