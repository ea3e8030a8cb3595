// Tests how capability sets (permissions such as CAN_MIGRATE) are encoded in a cgroup name and decoded, both
// for the process that owns the cgroup and for its descendants.
import * as fc from 'fast-check';
import { defaultSets, hasCapability, inheritAtFork, type CapabilitySets } from '../../../proto/capabilities';
import {
  decodeSets,
  effectiveSetsFor,
  encodeSets,
  nameForRestart,
  withMigration,
} from '../../../proto/capability-cgroup';
import { mayRunOn } from '../../../proto/node-sets';

const mask = fc.nat(0o177777);
const anySets: fc.Arbitrary<CapabilitySets> = fc.record({
  effective: mask,
  permitted: mask,
  inheritableEffective: mask,
  inheritablePermitted: mask,
});
const anyNodeSet = fc.option(
  fc
    .uniqueArray(fc.integer({ min: 1, max: 255 }), { minLength: 1 })
    .map((nodes) => nodes.sort((left, right) => left - right)),
);
const anyPid = fc.integer({ min: 1, max: 4_194_303 });

test('encodes the default sets', () => {
  expect(encodeSets(65_602, defaultSets(), false, 3)).toBe('e1.p11067.d1.i11067.l0@65602.3');
});

test('round-trips any sets through a valid file name', async () => {
  await fc.assert(
    fc.property(
      anyPid,
      anySets,
      fc.boolean(),
      fc.nat(),
      fc.boolean(),
      anyNodeSet,
      anyNodeSet,
      (ownerPid, sets, locked, serial, filtered, allow, deny) => {
        const nodes = { ...(allow === null ? {} : { allow }), ...(deny === null ? {} : { deny }) };
        const name = encodeSets(ownerPid, sets, locked, serial, filtered, nodes);
        expect(name).toMatch(/^[\w.@]{1,200}$/);
        expect(decodeSets(name)).toEqual({ ownerPid, sets, locked, serial, filtered, nodes });
      },
    ),
  );
});

test('gives the owner the encoded sets, and descendants at any depth the inherited sets', async () => {
  await fc.assert(
    fc.property(anyPid, anyPid, anySets, fc.integer({ min: 1, max: 9 }), (owner, other, sets, depth) => {
      const name = encodeSets(owner, sets, false, 0);
      expect(effectiveSetsFor(name, owner)).toEqual(sets);
      let descendant = sets;
      for (let generation = 0; generation < depth; generation += 1) descendant = inheritAtFork(descendant);
      if (other !== owner) expect(effectiveSetsFor(name, other)).toEqual(descendant);
    }),
  );
});

test.each([
  '',
  'krg',
  'e1.p1067.d1.i1067.l0@65602',
  'e1.p1067.d1.i1067.l2@65602.0',
  'e8.p1067.d1.i1067.l0@65602.0',
  'e1.p1067.d1.i1067.l0@0.0',
  ' e1.p1067.d1.i1067.l0@65602.3',
  'e1.p1067.d1.i1067.l0@65602.3\n',
  'p1067.e1.d1.i1067.l0@65602.3',
])('does not recognize %j as a capability cgroup', (name) => {
  expect(decodeSets(name)).toBeUndefined();
  expect(effectiveSetsFor(name, 65_602)).toBeUndefined();
});

test('grants CAN_MIGRATE to an automatically migrated process and its descendants, unless not permitted', () => {
  const granted = withMigration('', 65_602);
  for (const pid of [65_602, 65_603]) {
    const { effective, permitted } = effectiveSetsFor(granted, pid) ?? defaultSets();
    expect([hasCapability(effective, 'CAN_MIGRATE'), permitted]).toEqual([true, defaultSets().permitted]);
  }
  expect(withMigration(granted, 1)).toBe(granted);
  const denied = encodeSets(65_602, defaultSets(), true, 7, true, { deny: [2] });
  expect(decodeSets(withMigration(denied, 1))).toMatchObject({
    ownerPid: 65_602,
    locked: true,
    filtered: true,
    nodes: { deny: [2] },
  });
  const notPermitted = encodeSets(
    65_602,
    { ...defaultSets(), permitted: 1, inheritablePermitted: 1 },
    false,
    7,
  );
  expect(withMigration(notPermitted, 65_602)).toBe(notPermitted);
});

describe('the record of a restarted tree', () => {
  const [ROOT, CHILD, GRANDCHILD] = [100, 101, 102];
  const fewNodes = fc.option(fc.subarray([1, 2, 3], { minLength: 1 }), { nil: undefined });
  const nameOf = (pid: number): fc.Arbitrary<string> =>
    fc.oneof(
      fc.constant(''),
      fc
        .tuple(anySets, fc.boolean(), fc.boolean(), fc.record({ allow: fewNodes, deny: fewNodes }))
        .map(([sets, locked, filtered, nodes]) => encodeSets(pid, sets, locked, 1, filtered, nodes)),
    );

  function permissionsOf(name: string, pid: number): string[] {
    const { locked = false, filtered = false, nodes = {} } = decodeSets(name) ?? {};
    const sets = effectiveSetsFor(name, pid) ?? defaultSets();
    return [
      ...(locked ? [] : ['unlocked']),
      ...(filtered ? ['filtered'] : []),
      ...[1, 2, 3].filter((node) => mayRunOn(nodes, node)).map((node) => `n${node}`),
      ...(['effective', 'permitted'] as const).flatMap((set) =>
        (['CAN_MIGRATE'] as const)
          .filter((capability) => hasCapability(sets[set], capability))
          .map((capability) => `${set} ${capability}`),
      ),
    ];
  }

  test('gives no process a permission that the process lacked', async () => {
    await fc.assert(
      fc.property(nameOf(ROOT), nameOf(CHILD), (rootName, childName) => {
        const processes = [
          { pid: ROOT, capabilities: rootName },
          { pid: CHILD, capabilities: childName },
          { pid: GRANDCHILD, capabilities: childName },
        ];
        const name = nameForRestart(processes);
        for (const { pid, capabilities } of processes)
          expect(permissionsOf(capabilities, pid)).toEqual(expect.arrayContaining(permissionsOf(name, pid)));
      }),
    );
  });

  test('is unchanged if all processes share one record', async () => {
    await fc.assert(
      fc.property(nameOf(ROOT), (capabilities) => {
        expect(nameForRestart([ROOT, CHILD].map((pid) => ({ pid, capabilities })))).toBe(capabilities);
      }),
    );
  });
});
