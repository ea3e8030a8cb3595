// Tests the plans and the command line of the soak test.
import { parseOptions } from '../../soak/options';
import { FAULT_KINDS, formatPlan, parsePlan, randomPlan } from '../../soak/plan';

const plans = Array.from({ length: 50 }, (_, round) => randomPlan(7, round, FAULT_KINDS));

test('a plan depends only on the seed and the round', () => {
  expect(randomPlan(7, 3, FAULT_KINDS)).toEqual(plans[3]);
  expect(randomPlan(8, 3, FAULT_KINDS)).not.toEqual(plans[3]);
  expect(new Set(plans.map(formatPlan)).size).toBe(plans.length);
});

test('the printed form of a plan parses to the same plan', () => {
  for (const plan of plans) expect(parsePlan(formatPlan(plan))).toEqual(plan);
});

test('the plans contain every fault, and a power loss of every node', () => {
  const text = plans.map(formatPlan).join('\n');
  for (const action of ['drain', 'kill', 'stall', 'partition', 'fill', 'power n1', 'power n2', 'power n3'])
    expect(text).toContain(` ${action} `);
});

test('a plan contains only the selected faults', () => {
  const verbs = randomPlan(1, 1, ['disk', 'drain']).steps.flatMap((step) => step.map(({ verb }) => verb));
  expect(new Set(verbs)).toEqual(new Set(['migrate', 'fill', 'drain']));
});

test.each(['tar@n1', 'pipe@n4', 'pipe@n1 ; explode n1', 'pipe@n1 ; power n1', 'pipe@n1 ; migrate 1 n2 copy'])(
  'rejects the plan "%s"',
  (text) => expect(() => parsePlan(text)).toThrow(),
);

test('parses the options', () => {
  expect(parseOptions(['--minutes', '1.5', '--seed', '9', '--faults', 'disk,power'])).toMatchObject({
    minutes: 1.5,
    seed: 9,
    faults: ['disk', 'power'],
    plan: undefined,
  });
  expect(parseOptions([]).faults).toEqual(FAULT_KINDS);
  expect(() => parseOptions(['--minutes', 'many'])).toThrow('--minutes needs a number');
  expect(() => parseOptions(['--faults', 'flood'])).toThrow('unknown fault "flood"');
});

test('adds overlapping faults only of the kinds that send signals', () => {
  for (const step of randomPlan(1, 1, ['power', 'oom'], 2).steps)
    expect(step.slice(-3).map(({ verb }) => verb)).toEqual([
      expect.stringMatching(/power|oom/),
      'oom',
      'oom',
    ]);
});
