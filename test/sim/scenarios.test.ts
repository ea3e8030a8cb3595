// Runs the hand-written simulator scenarios in test/scenarios and checks their expectations.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runScenario } from './engine/command/expectations';
import { parseScenario } from './engine/command/scenario-parser';

const folder = join(__dirname, '..', 'scenarios');
const names = readdirSync(folder)
  .filter((name) => name.endsWith('.txt'))
  .sort();

test('finds the scenario files', () => {
  expect(names.length).toBeGreaterThan(10);
});

test.each(names)('meets the expectations of %s', async (name) => {
  const scenario = parseScenario(readFileSync(join(folder, name), 'utf8'), join('test', 'scenarios', name));
  const { verdicts } = await runScenario(scenario);
  expect(verdicts.length).toBeGreaterThan(0);
  expect(
    verdicts.filter(({ ok }) => !ok).map(({ line, text, found }) => `line ${line}: ${text}; found ${found}`),
  ).toEqual([]);
});

test('rejects unknown statements, expectations and counters, and names them in the error', async () => {
  expect(() => parseScenario('nodes 3\nat 1 s node 2 explodes\n', 'x.txt')).toThrow(
    'x.txt, line 2: cannot parse "at 1 s node 2 explodes"',
  );
  await expect(runScenario(parseScenario('nodes 3\nexpect peace\n', 'x.txt'))).rejects.toThrow(
    'line 2: unknown expectation "peace"',
  );
  await expect(runScenario(parseScenario('nodes 3\nseconds 1\nexpect peace = 1\n', 'x.txt'))).rejects.toThrow(
    'unknown counter "peace"',
  );
});

test('reports a failed expectation with the observed value', async () => {
  const { verdicts } = await runScenario(
    parseScenario(
      'nodes 2\nseconds 20\npolicy none\nat 1 s 4 loops of 60 s on node 1\nexpect spread <= 1 at 20 s\n',
      'x.txt',
    ),
  );
  expect(verdicts).toEqual([{ text: 'spread <= 1 at 20 s', line: 5, ok: false, found: '4' }]);
});
