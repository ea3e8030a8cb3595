// Tests Kerrighed-style capability sets (per-process permissions such as CAN_MIGRATE, unrelated to Linux
// capabilities): inheritance at fork, legal changes, and the error messages for illegal changes.
import * as fc from 'fast-check';
import {
  CAPABILITY_BITS,
  SUPPORTED,
  applyChange,
  applyChanges,
  defaultSets,
  hasCapability,
  inheritAtFork,
  maskOf,
  mayChangeSets,
  namesIn,
  type CapabilitySets,
  type SetName,
} from '../../../proto/capabilities';
import { refusalLike } from '../../helpers/refusal-matchers';
import { decodeSets } from '../../../proto/capability-cgroup';

/**
 * Generates sets that Kerrighed's kernel would accept. The effective and inheritable permitted sets are
 * subsets of the permitted set, and the inheritable effective set is a subset of the inheritable permitted
 * set.
 */
const legalSets = fc
  .tuple(fc.integer({ min: 0, max: 0o77777 }), fc.nat(0o77777), fc.nat(0o77777), fc.nat(0o77777))
  .map(([p, e, i, d]): CapabilitySets => {
    const permitted = p & SUPPORTED;
    const inheritablePermitted = i & permitted;
    return {
      permitted,
      effective: e & permitted,
      inheritablePermitted,
      inheritableEffective: d & inheritablePermitted,
    };
  });

const describeChange = (sets: CapabilitySets, which: SetName, spec: string): unknown => {
  const changed = applyChange(sets, which, spec);
  return changed.ok ? 'accepted' : changed.error;
};

test("uses the bit numbers of Kerrighed 3.x, followed by krg's own", () => {
  expect(Object.entries(CAPABILITY_BITS).map(([name, bit]) => `${bit} ${name}`)).toEqual([
    '0 CHANGE_KERRIGHED_CAP',
    '1 CAN_MIGRATE',
    '2 DISTANT_FORK',
    '3 FORK_DELAY',
    '4 CHECKPOINTABLE',
    '5 USE_REMOTE_MEMORY',
    '6 USE_INTRA_CLUSTER_KERSTREAMS',
    '7 USE_INTER_CLUSTER_KERSTREAMS',
    '8 USE_WORLD_VISIBLE_KERSTREAMS',
    '9 SEE_LOCAL_PROC_STAT',
    '10 DEBUG',
    '11 SYSCALL_EXIT_HOOK',
    '12 SURVIVE',
    '13 HOLD_OUTPUT',
    '15 NO_GPU',
  ]);
  expect(SUPPORTED).toBe(0o11067);
});

test('converts a mask to names and back', async () => {
  await fc.assert(fc.property(fc.nat(0o177777), (mask) => maskOf(namesIn(mask)) === (mask & ~0o40000)));
});

test('reads and changes the sets that krg 0.1 stored, which have bit 14', () => {
  const { sets = defaultSets() } = decodeSets('e50003.p51067.d50003.i51067.l0.f1.u1000@65601.7') ?? {};
  expect(namesIn(sets.effective)).toEqual(['CHANGE_KERRIGHED_CAP', 'CAN_MIGRATE', 'SURVIVE']);
  expect(describeChange(sets, 'effective', '-CAN_MIGRATE')).toBe('accepted');
  expect(describeChange(defaultSets(), 'permitted', '051067')).toBe('accepted');
});

test('makes only CHANGE_KERRIGHED_CAP effective by default', () => {
  expect(defaultSets()).toEqual({
    effective: 0o1,
    permitted: 0o11067,
    inheritableEffective: 0o1,
    inheritablePermitted: 0o11067,
  });
});

test('krgcapset -d +CAN_MIGRATE in a shell makes its children migratable, not the shell', () => {
  const shell = applyChange(defaultSets(), 'inheritableEffective', '+CAN_MIGRATE');
  if (!shell.ok) throw new Error(shell.error.message);
  expect(hasCapability(shell.value.effective, 'CAN_MIGRATE')).toBe(false);
  expect(hasCapability(inheritAtFork(shell.value).effective, 'CAN_MIGRATE')).toBe(true);
});

test('inherits idempotently, so that grandchildren have the same sets as children', async () => {
  await fc.assert(
    fc.property(
      fc.record({
        effective: fc.nat(0o77777),
        permitted: fc.nat(0o77777),
        inheritableEffective: fc.nat(0o77777),
        inheritablePermitted: fc.nat(0o77777),
      }),
      (sets) => expect(inheritAtFork(inheritAtFork(sets))).toEqual(inheritAtFork(sets)),
    ),
  );
});

test("gives a child legal sets if the parent's sets are legal", async () => {
  await fc.assert(
    fc.property(legalSets, (sets) => {
      const child = inheritAtFork(sets);
      expect(child.effective & ~child.permitted).toBe(0);
      expect(child.permitted & ~sets.permitted).toBe(0);
    }),
  );
});

test.each([
  ['effective', '+CAN_MIGRATE', 0o3],
  ['effective', '+CAN_MIGRATE,CHECKPOINTABLE', 0o23],
  ['effective', 'CAN_MIGRATE', 0o2],
  ['effective', '-CHANGE_KERRIGHED_CAP', 0],
  ['effective', '-CAN_MIGRATE', 0o1],
  ['effective', '-FORK_DELAY', 0o1],
  ['effective', '03', 0o3],
  ['effective', '0x3', 0o3],
  ['effective', '3', 0o3],
  ['effective', '0', 0],
  ['inheritablePermitted', '01', 0o1],
  ['effective', '+FORK_DELAY', 0o11],
  ['effective', '+07', 0o7],
  ['effective', '+CAN_MIGRATE and more,DEBUG', 0o2003],
] as const)('changes the %s set with %s to %i', (which, spec, mask) => {
  const sets = { ...defaultSets(), inheritableEffective: 0o1 };
  expect(applyChange(sets, which, spec)).toEqual({ ok: true, value: { ...sets, [which]: mask } });
});

test.each([
  [
    'effective',
    '+BOGUS',
    refusalLike(
      'unrecognized-capability',
      'BOGUS',
      'CHANGE_KERRIGHED_CAP, CAN_MIGRATE, DISTANT_FORK, CHECKPOINTABLE, USE_REMOTE_MEMORY, SEE_LOCAL_PROC_STAT, SURVIVE',
    ),
  ],
  ['effective', '089', refusalLike('invalid-capability-mask', '"089"')],
  ['effective', '0200000', refusalLike('capability-mask-too-large', '0200000', '0177777')],
  [
    'permitted',
    '-CAN_MIGRATE',
    refusalLike(
      'capability-sets-not-nested',
      'CAN_MIGRATE',
      'in the inheritable permitted set',
      'in the permitted set',
    ),
  ],
  [
    'permitted',
    '-CHANGE_KERRIGHED_CAP',
    refusalLike(
      'capability-sets-not-nested',
      'CHANGE_KERRIGHED_CAP',
      'in the effective set',
      'in the permitted set',
    ),
  ],
  [
    'inheritablePermitted',
    '-CHANGE_KERRIGHED_CAP',
    refusalLike(
      'capability-sets-not-nested',
      'CHANGE_KERRIGHED_CAP',
      'in the inheritable effective set',
      'in the inheritable permitted set',
    ),
  ],
] as const)('refuses to change the default %s set with %s', (which, spec, expected) => {
  expect(describeChange(defaultSets(), which, spec)).toEqual(expected);
});

test.each([
  '',
  '+',
  '-',
  ',',
  '+CAN_MIGRATE,',
  'can_migrate',
  'CAN_MIGRAT',
  'XCAN_MIGRATE',
  '+ CAN_MIGRATE',
  '-1',
])('rejects %j as an unknown capability', (spec) => {
  expect(describeChange(defaultSets(), 'effective', spec)).toEqual(refusalLike('unrecognized-capability'));
});

test('validates all changes of one command together', () => {
  const dropped = applyChanges(defaultSets(), [
    { setName: 'permitted', spec: '-CAN_MIGRATE' },
    { setName: 'inheritablePermitted', spec: '-CAN_MIGRATE' },
  ]);
  expect(dropped).toMatchObject({ ok: true, value: { permitted: 0o11065, inheritablePermitted: 0o11065 } });
});

test('refuses to restore or use a capability that was dropped from the permitted set', () => {
  const reducedSets = {
    effective: 0o1,
    permitted: 0o11065,
    inheritableEffective: 0o1,
    inheritablePermitted: 0o11065,
  };
  expect(describeChange(reducedSets, 'permitted', '+CAN_MIGRATE')).toEqual(
    refusalLike('capability-dropped', 'CAN_MIGRATE'),
  );
  expect(describeChange(reducedSets, 'effective', '+CAN_MIGRATE')).toEqual(
    refusalLike('capability-sets-not-nested', 'CAN_MIGRATE', 'in the effective set', 'in the permitted set'),
  );
  expect(describeChange(reducedSets, 'inheritableEffective', '+CAN_MIGRATE')).toEqual(
    refusalLike(
      'capability-sets-not-nested',
      'CAN_MIGRATE',
      'in the inheritable effective set',
      'in the inheritable permitted set',
    ),
  );
});

test('refuses all changes without CHANGE_KERRIGHED_CAP', () => {
  const frozenSets = { ...defaultSets(), effective: 0 };
  expect(mayChangeSets(frozenSets)).toBe(false);
  expect(describeChange(frozenSets, 'effective', '+CAN_MIGRATE')).toEqual(refusalLike('capabilities-locked'));
});

test('keeps legal sets legal and never enlarges the permitted set, for any change', async () => {
  const names = fc.subarray(Object.keys(CAPABILITY_BITS), { minLength: 1 }).map((list) => list.join(','));
  const spec = fc.oneof(
    fc.tuple(fc.constantFrom('+', '-', ''), names).map(([sign, list]) => sign + list),
    fc.nat(0o77777).map(String),
  );
  const which = fc.constantFrom<SetName>(
    'effective',
    'permitted',
    'inheritableEffective',
    'inheritablePermitted',
  );
  await fc.assert(
    fc.property(legalSets, which, spec, (sets, set, text) => {
      const changed = applyChange(sets, set, text);
      if (!changed.ok) return expect(changed.error.message).toMatch(/^[^\n]+$/);
      const { effective, permitted, inheritableEffective, inheritablePermitted } = changed.value;
      expect(
        [
          effective & ~permitted,
          inheritablePermitted & ~permitted,
          inheritableEffective & ~inheritablePermitted,
        ].map((outside) => outside & SUPPORTED),
      ).toEqual([0, 0, 0]);
      expect(permitted & ~sets.permitted & SUPPORTED).toBe(0);
    }),
  );
});
