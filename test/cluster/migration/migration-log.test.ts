// Tests migration IDs in logs. Each migration has one ID, which appears in `krgadm log` and in the agent log
// of every node involved. `krgadm log` filters its entries by PID or by migration ID.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, untilExecuted } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

let lab: Lab;
beforeAll(async () => {
  lab = await sharedLab();
}, 60_000);
afterAll(() => lab.stop());

interface LogLine {
  readonly migration?: string;
  readonly pid?: number;
  readonly msg: string;
  readonly ms?: number;
}

/** Returns the lines in a node's agent log that carry this migration ID. */
function readLogLines(node: string, id: string): LogLine[] {
  const lines = readFileSync(join('/run', `krglab-${lab.name}`, node, 'krgd.log'), 'utf8')
    .split('\n')
    .slice(0, -1) // the last line may still be incomplete
    .filter((line) => line.startsWith('{'));
  return lines.map((line) => JSON.parse(line) as LogLine).filter((line) => line.migration === id);
}

/** Waits until the log lists a migration. `krgadm log` omits the entries of a node that answers late. */
const logWithMigration = (node: string, ...args: readonly string[]): Promise<string> =>
  eventually(
    () => lab.output(node, ['krgadm', 'log', ...args]),
    (text) => text.includes('(sleep) migrated to n3'),
  );

const entriesOf = async (
  subject: string,
): Promise<{ kind: string; text: string; id: string; pid: number }[]> =>
  (await logWithMigration('n3', '--json', subject))
    .split('\n')
    .map((line) => JSON.parse(line) as { kind: string; text: string; id: string; pid: number });

test('logs a migration under one ID on the home node, the source and the target', async () => {
  const sleeper = lab.spawn('n1', ['sh', '-c', 'echo $$; exec sleep 1000']);
  const pid = Number((await sleeper.waitForOutput(/^(\d+)\n/))[1]);
  await lab.output('n1', ['sh', '-c', untilExecuted('sleep', pid)]);
  await migrateTo(lab, pid, 'n2');
  await migrateTo(lab, pid, 'n3'); // n1 is the home node, n2 the source, n3 the target
  // Older entries may concern an earlier process with this PID, because the lab is shared.
  const [first, second] = (await entriesOf(String(pid))).filter(({ kind }) => kind === 'migration').slice(-2);
  expect([first?.pid, second?.pid, first?.id === second?.id]).toEqual([pid, pid, false]);
  const id = second?.id ?? '';
  expect(id).toMatch(/^m[0-9a-z]+$/);
  await eventually(
    () => Promise.resolve(readLogLines('n2', id)),
    (lines) => lines.length >= 3,
  ); // The third line is written only after the source's copy of the process has exited.
  const messages = (node: string): string[] => readLogLines(node, id).map(({ msg }) => msg);
  expect(messages('n1')).toEqual([
    expect.stringMatching(new RegExp(`^migrating ${pid} to n3 \\(requested by a test\\)$`)) as string,
    expect.stringMatching(new RegExp(`^${pid} \\(sleep\\) migrated to n3 `)) as string,
  ]);
  expect(messages('n2')).toEqual([
    `${pid} passed preflight`,
    `${pid} frozen and dumped`,
    `${pid} discarded on the source`,
  ]);
  expect(messages('n3')).toEqual(
    expect.arrayContaining([
      `${pid} accepted by the target`,
      `${pid} restored and paused`,
      `${pid} resumed on the target`,
    ]) as string[],
  );
  expect((await entriesOf(id)).map(({ kind }) => kind)).toEqual(['migration']);
  expect(await logWithMigration('n2', id)).toMatch(new RegExp(` n1 migration ${pid} .* \\[${id}\\]$`));
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  await sleeper.result();
}, 60_000);

test('follows only the entries about one process with krgadm log -f PID', async () => {
  const sleeper = lab.spawn('n1', ['sh', '-c', 'echo $$; exec sleep 1000']);
  const pid = Number((await sleeper.waitForOutput(/^(\d+)\n/))[1]);
  await lab.output('n1', ['sh', '-c', untilExecuted('sleep', pid)]);
  const follower = lab.spawn('n2', ['krgadm', 'log', '-f', String(pid)]);
  await migrateTo(lab, pid, 'n3');
  await follower.waitForOutput(
    new RegExp(`migration ${pid} \\(sleep\\) migrated to n3 .*\\[m[0-9a-z]+\\]\\n`),
  );
  await lab.exec('n1', ['kill', '-9', String(pid)]);
  await sleeper.result();
  await follower.waitForOutput(new RegExp(`note ${pid} \\(sleep\\) on n3 `));
  for (const line of follower.stdout.trimEnd().split('\n')) expect(line).toContain(String(pid));
  follower.kill();
  await follower.result();
}, 60_000);

test('rejects an argument that is neither a PID nor a migration ID', async () => {
  expect(await lab.exec('n1', ['krgadm', 'log', 'sleep'])).toMatchObject({
    code: 2,
    stderr: 'krgadm: "sleep" is neither a PID nor a migration ID, such as m8kq2x0c1f\n',
  });
});
