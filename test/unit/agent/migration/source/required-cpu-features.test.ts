// Tests which CPU features a process tree requires of its next node. A tree that has migrated to a newer CPU
// may start to use newer instructions when it executes a program or loads code.
import {
  spawnsPrograms,
  encodeCodeMappings,
  findOneWayNodes,
  requiredCpuFeatures,
} from '../../../../../agent/migration/source/required-cpu-features';
import { parseMaps } from '../../../../../agent/platform/linux/proc/proc';

const FORKED_ONLY = 0x40; // PF_FORKNOEXEC: the process has not called execve since it was forked
const LINES = [
  '55d0c0a00000-55d0c0a28000 r--p 00000000 fe:00 1 /usr/bin/sleep',
  '55d0c0a28000-55d0c0b00000 r-xp 00028000 fe:00 1 /usr/bin/sleep',
  '7f0000000000-7f0000200000 r-xp 00000000 fe:00 2 /usr/lib/libc.so.6',
  '7ffd00000000-7ffd00001000 r-xp 00000000 00:00 0 [vdso]',
];
const code = encodeCodeMappings(parseMaps(LINES.join('\n'), 1));
const fakeTree = (
  codeRanges: readonly number[],
  ...flags: number[]
): Parameters<typeof requiredCpuFeatures>[0] =>
  ({
    processes: flags.map((processFlags) => ({ stat: { flags: processFlags } })),
    code: codeRanges,
  }) as never;
const arrivalRecord = { cpuFeatures: ['avx2'], codeAddresses: code };
const nodeFeatures = ['avx2', 'avx512f'];

test('counts only executable file mappings as code', () => {
  expect(code).toEqual([0x55d0c0a28 * 2 ** 18 + 0xd8, 0x7f0000000 * 2 ** 18 + 0x200]);
  expect(
    encodeCodeMappings(parseMaps('7ffffffff000-7ffffffff000 r-xp 0 fe:00 1 /x', 1)).every(
      Number.isSafeInteger,
    ),
  ).toBe(true);
});

test.each([
  ['started on this node', fakeTree(code, FORKED_ONLY), undefined, nodeFeatures],
  [
    'has only unmapped code and forked since its arrival',
    fakeTree(code.slice(1), FORKED_ONLY, FORKED_ONLY),
    arrivalRecord,
    ['avx2'],
  ],
  ['has executed a program', fakeTree(code, FORKED_ONLY, 0), arrivalRecord, nodeFeatures],
  ['has mapped new code', fakeTree([...code, 1], FORKED_ONLY), arrivalRecord, nodeFeatures],
  ['arrived without a list of features', fakeTree(code, FORKED_ONLY), {}, nodeFeatures],
])('computes the required features of a tree that %s', (_label, facts, before, expected) => {
  expect(requiredCpuFeatures(facts, before, nodeFeatures)).toEqual(expected);
});

test('detects trees that spawn programs, and the nodes from which those programs could not return home', () => {
  const fakeProcess = (comm: string, flags: number): never => ({ stat: { comm, flags } }) as never;
  expect(spawnsPrograms([fakeProcess('sim', 0), fakeProcess('sim', FORKED_ONLY)], [])).toBe(false);
  expect(spawnsPrograms([fakeProcess('sim', 0), fakeProcess('gzip', 0)], [])).toBe(true);
  expect(spawnsPrograms([fakeProcess('make', 0)], ['make'])).toBe(true);
  const features = [[], ['avx2'], ['avx2', 'avx512f'], ['avx2'], []];
  const featuresOf = (node: number): readonly string[] => features[node] ?? [];
  const nodes = [1, 2, 3, 4].map((id) => ({ id }));
  expect(findOneWayNodes(1, nodes, 1, featuresOf)).toEqual([2]);
  expect(findOneWayNodes(1, nodes, 2, featuresOf)).toEqual([]); // the tree is already on node 2
  expect(findOneWayNodes(2, nodes, 2, featuresOf)).toEqual([]);
  expect(findOneWayNodes(4, nodes, 4, featuresOf)).toEqual([]); // home node 4 has not reported its features
});
