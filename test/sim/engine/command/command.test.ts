// Tests the simulator's command line (`npm run sim`). The command prints metrics and then the trace hash;
// invalid input gives a one-line error and exit status 2.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { main } from './main';

interface CommandOutput {
  readonly status: number;
  readonly out: string;
  readonly err: string;
}

async function run(...argv: string[]): Promise<CommandOutput> {
  const [out, err]: [string[], string[]] = [[], []];
  const collectInto =
    (lines: string[]) =>
    (text: string | Uint8Array): boolean =>
      lines.push(String(text)) > 0;
  const spies = [
    jest.spyOn(process.stdout, 'write').mockImplementation(collectInto(out)),
    jest.spyOn(process.stderr, 'write').mockImplementation(collectInto(err)),
  ];
  try {
    return { status: await main(argv), out: out.join(''), err: err.join('') };
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

test('prints the metrics, followed by a reproducible hash', async () => {
  const { status, out, err } = await run(
    '--nodes',
    '4',
    '--seed',
    '7',
    '--seconds',
    '20',
    '--workload',
    'awk',
    '--policy',
    'mosix',
  );
  expect([status, err]).toEqual([0, '']);
  expect(out).toMatch(/^nodes, seed, virtual seconds +4, 7, 20\n/);
  expect(out).toMatch(/\nhash [0-9a-f]{16}\n$/);
  expect(
    (
      await run('--nodes', '4', '--seed', '7', '--seconds', '20', '--workload', 'awk', '--policy', 'mosix')
    ).out
      .split('\n')
      .at(-2),
  ).toBe(out.split('\n').at(-2));
});

test.each([
  [['--nodes', 'many'], 'sim: --nodes takes a whole number from 1 to 20000, not "many"\n'],
  [['--nodes', '0'], 'sim: --nodes takes a whole number from 1 to 20000, not "0"\n'],
  [['--loss', '2'], 'sim: --loss takes a number from 0 to 1, not "2"\n'],
  [['--policy', 'magic'], 'sim: --policy takes one of balance, mosix, round-robin, none, not "magic"\n'],
  [['--bogus'], "sim: Unknown option '--bogus'; see --help\n"],
  [
    ['--scenario', '/nowhere.txt'],
    'sim: --scenario: /nowhere.txt does not exist; see test/scenarios/ for examples\n',
  ],
])('rejects the arguments %j', async (argv, message) => {
  expect(await run(...argv)).toEqual({ status: 2, out: '', err: message });
});

test('lists the options in --help', async () => {
  const { status, out } = await run('--help');
  expect(status).toBe(0);
  for (const option of ['--nodes', '--seed', '--workload', '--policy', '--loss', '--scenario', '--chaos'])
    expect(out).toContain(option);
});

test('exits with status 1 when an expectation of a scenario fails', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'krg-scenario-'));
  try {
    const file = join(folder, 'a.txt');
    writeFileSync(
      file,
      'nodes 2\nseconds 10\npolicy none\nat 1 s 4 loops of 60 s on node 1\nexpect 4 processes on node 1 at 9 s\nexpect migrations >= 1\n',
    );
    const { status, out } = await run('--scenario', file);
    expect(status).toBe(1);
    expect(out).toContain('as expected: 4 processes on node 1 at 9 s (4)');
    expect(out).toContain('NOT as expected, line 6: migrations >= 1; found 0');
  } finally {
    rmSync(folder, { recursive: true });
  }
});
