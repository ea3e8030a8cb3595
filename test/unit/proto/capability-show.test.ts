// Tests the exact output of `krgcapset --show`.
import { SUPPORTED, defaultSets, maskOf } from '../../../proto/capabilities';
import { formatNames, formatShow } from '../../../proto/capability-show';

test('prints the default sets in the format documented for Kerrighed', () => {
  expect(formatShow(defaultSets())).toBe(`\
Permitted Capabilities: 011067
\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE
\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE
Effective Capabilities: 01
\tCHANGE_KERRIGHED_CAP
Inheritable Permitted Capabilities: 011067
\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE
\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE
Inheritable Effective Capabilities: 01
\tCHANGE_KERRIGHED_CAP
`);
});

test('fits SYSCALL_EXIT_HOOK on the second line, as in the sample output of a Kerrighed derivative', () => {
  expect(formatNames(SUPPORTED | maskOf(['SYSCALL_EXIT_HOOK']))).toBe(
    '\tCHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE\n\tUSE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SYSCALL_EXIT_HOOK\n\tSURVIVE\n',
  );
});

test('prints an empty set as 00 and an empty line', () => {
  expect(formatShow({ ...defaultSets(), effective: 0 })).toContain(
    'Effective Capabilities: 00\n\nInheritable Permitted',
  );
});

test('keeps every line below 80 columns, including the tab', () => {
  for (let mask = 0; mask <= 0o17777; mask += 1) {
    for (const line of formatNames(mask).split('\n'))
      expect(line.replace('\t', ' '.repeat(8)).length).toBeLessThan(80);
  }
});
