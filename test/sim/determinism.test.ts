// Checks that the simulator is deterministic. The same seed must give the same trace hash when the run is
// repeated, when Date.now and Math.random are unavailable, and under another version of Node.js.
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { CHAOS } from './engine/command/command';
import { simulate } from './engine/simulate';
import { hbd } from './workloads/catalog';

const run = async (seed: number): Promise<string> =>
  (
    await simulate({
      nodes: 12,
      seed,
      seconds: 40,
      workload: hbd({ seconds: 40 }),
      chaos: CHAOS,
      network: { loss: 0.02 },
    })
  ).hash;

test('gives the same hash for the same seed, and a different hash for another seed', async () => {
  const first = await run(7);
  expect(await run(7)).toBe(first);
  expect(await run(8)).not.toBe(first);
});

test('does not call Date.now, Math.random or the engine-dependent Math functions', async () => {
  const expected = await run(7);
  const poisoned = [
    jest.spyOn(Date, 'now').mockImplementation(() => {
      throw new Error('Date.now was asked');
    }),
    jest.spyOn(Math, 'random').mockImplementation(() => {
      throw new Error('Math.random was asked');
    }),
    ...(['log', 'log2', 'exp', 'sin', 'cos'] as const).map((name) =>
      jest.spyOn(Math, name).mockImplementation(() => {
        throw new Error(`Math.${name} was asked`);
      }),
    ),
  ];
  try {
    const { hash: bare } = await simulate({ nodes: 5, seed: 3, seconds: 20, network: { loss: 0.02 } });
    expect(bare).toMatch(/^[0-9a-f]{16}$/);
  } finally {
    for (const spy of poisoned) spy.mockRestore();
  }
  expect(await run(7)).toBe(expected);
});

/**
 * Finds Node.js binaries whose version differs from the running version. Searches KRG_OTHER_NODE, the PATH
 * and the usual installation directories of version managers.
 */
const findOtherNodeBinaries = (): string[] => {
  const managed = [join(homedir(), '.nvm/versions/node'), '/opt', '/usr/local/lib/nodejs']
    .filter((folder) => existsSync(folder))
    .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name, 'bin/node')));
  const candidates = [
    process.env['KRG_OTHER_NODE'] ?? '',
    ...(process.env['PATH'] ?? '').split(':').map((folder) => join(folder, 'node')),
    ...managed,
  ].filter((path) => path !== '' && existsSync(path) && statSync(path).isFile());
  return candidates.filter((path) => execFileSync(path, ['--version']).toString().trim() !== process.version);
};

const main = join(__dirname, '../../dist/test/sim/engine/command/main.js');
const [other] = findOtherNodeBinaries();
const skipReason =
  other === undefined
    ? `there is no Node here but ${process.version}, and KRG_OTHER_NODE names none`
    : existsSync(main)
      ? undefined
      : 'dist/ is not built: scripts/build does';
const testWithTwoVersions = skipReason === undefined ? test : test['skip'];

testWithTwoVersions(
  `gives the same hash on two versions of Node.js${skipReason === undefined ? '' : ` (krg-skip-ok: ${skipReason})`}`,
  () => {
    const runWith = (node: string): string =>
      execFileSync(node, [
        main,
        '--nodes',
        '20',
        '--seed',
        '7',
        '--seconds',
        '30',
        '--chaos',
        '--loss',
        '0.02',
        '--placed',
      ]).toString();
    const hashOf = (text: string): string | undefined => text.trimEnd().split('\n').at(-1);
    const otherHash = hashOf(runWith(other ?? ''));
    expect(otherHash).toMatch(/^hash [0-9a-f]{16}$/);
    expect(otherHash).toBe(hashOf(runWith(process.execPath)));
  },
);
