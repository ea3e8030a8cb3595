// A machine at which anybody may be root computes for the others: what its key opens, and which programs it gets.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, migrateTo, tryMigrate, locateProcess } from '../helpers/migration';
import { methodsOf } from '../helpers/peer-server';
import type { TestProcess } from '../helpers/running';
import { refusalText } from '../helpers/refusal-matchers';
import { formatRefusal } from '../../proto/errors';

const EVERY_CALL = join(__dirname, '../helpers/every-call.cjs');
const CALLS = Object.keys(methodsOf('Peer'));
/** About a program that is at home elsewhere, and runs there. */
const ALLOWED_CALLS = [
  ...[
    'Gossip',
    'Roster',
    'Renew',
    'Transfer',
    'FinishTransfer',
    'CheckSourcePages',
    'FileLocks',
    'CreateSavepoint',
  ],
  ...[
    'ListProcesses',
    'ProcView',
    'Log',
    'Watch',
    'History',
    'Inventory',
    'Scheduler',
    'Why',
    'ResolveThreads',
    'Locate',
  ],
];
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  await lab.output('n2', (await lab.output('n1', ['krgadm', 'token', 'create', '--untrusted'])).split(' '));
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', '--long']),
    (output) => /2 +n2 +\S+ +untrusted +\d/.test(output),
  );
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']); // a program is where the test has put it
}, 120_000);
afterAll(async () => {
  await lab.stop();
});

/** A program that says what is typed into it. */
async function start(node: string, uid: number): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn(
    node,
    [...setprivFor(uid), 'bash', '-c', 'echo $$ there; while read -r line; do echo "heard $line"; done'],
    { cwd: '/' },
  );
  return { run, pid: Number((await run.waitForOutput(/^(\d+) there$/m))[1]) };
}

const migrationRefusal = async (pid: number, target: string, from = 'n1'): Promise<string> => {
  const result = await tryMigrate(lab, pid, target, from);
  return result.ok ? 'moved' : formatRefusal(result.error);
};

test("a user's program computes there and comes home; root's stays, and so does what is at home there", async () => {
  const [anna, root, localProgram] = [
    await start('n1', ATTACKER),
    await start('n1', 0),
    await start('n2', ATTACKER),
  ];
  await migrateTo(lab, anna.pid, 'n2');
  expect(await locateProcess(lab, anna.pid)).toBe('n2');
  anna.run.stdin.write('there\n');
  await anna.run.waitForOutput(/^heard there$/m);
  await lab.output('n2', ['krgadm', 'nodes', 'expel', 'n2']); // it gives back what it was sent
  expect(await locateProcess(lab, anna.pid)).toBe('n1');
  anna.run.stdin.write('home\n');
  await anna.run.waitForOutput(/^heard home$/m);
  expect(await migrationRefusal(root.pid, 'n2')).toMatch(refusalText('root-on-untrusted-node', 'n2'));
  expect([await migrationRefusal(root.pid, 'balance'), await locateProcess(lab, root.pid)]).toEqual([
    'moved',
    'n1',
  ]);
  expect(await migrationRefusal(localProgram.pid, 'n1', 'n2')).toMatch(
    refusalText('source-untrusted', 'n2', 'n1'),
  );
  for (const { run } of [anna, root, localProgram]) run.kill();
});

test('there it has of the files and services of its home what it works with', async () => {
  const files = `mkdir -p /srv/anna/job; cd /srv/anna; echo hers >private; echo all >public; chmod 600 private
    chown -R ${ATTACKER} .`;
  await lab.output('n1', ['bash', '-c', files]);
  const server = lab.spawn('n1', ['python3', '-u', '-m', 'http.server', '--bind', '0.0.0.0', '8099']);
  await server.waitForOutput(/^Serving/m);
  const script = 'cd /srv/anna/job; echo $$ there; while read -r line; do eval "$line"; done 2>&1';
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+) there$/m))[1]);
  const runLine = async (line: string, expected: RegExp): Promise<void> => {
    run.stdin.write(`${line}\n`);
    await run.waitForOutput(expected);
  };
  const connectCommand = (address: string): string =>
    `(exec 3<>/dev/tcp/${address}/8099) && echo reached ${address}`;
  await runLine(connectCommand('127.0.0.1'), /^reached 127/m);
  await migrateTo(lab, pid, 'n2');
  await runLine('echo one >result; cat result ../public', /^one\nall$/m);
  await runLine('cat ../private', /private: Permission denied/);
  await runLine('echo two >../public', /public: Read-only file system/);
  await runLine(connectCommand('127.0.0.1'), /127\.0\.0\.1\/8099: Connection refused/);
  await runLine(connectCommand('10.77.0.1'), /^reached 10/m);
  await migrateTo(lab, pid, 'n1');
  await runLine('cat result ../private', /^one\nhers$/m);
  run.kill();
  server.kill();
});

test('what is saved there goes on at home, with each save upon the last', async () => {
  const { run, pid } = await start('n1', ATTACKER);
  await migrateTo(lab, pid, 'n2');
  await lab.output('n1', ['checkpoint', String(pid)]);
  await lab.output('n1', ['checkpoint', '--kill', String(pid)]);
  await run.result();
  const restarted = lab.spawn('n1', ['restart', String(pid)]);
  restarted.stdin.write('home\n');
  await restarted.waitForOutput(/^heard home$/m);
  restarted.kill();
});

test('it does not keep the files of a program that has ended, though it says that a child lives on', async () => {
  const script = 'cd /tmp; echo $$ there; read -r; setsid sleep 600 & read -r; exit';
  const parent = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const localProgram = Number((await parent.waitForOutput(/^(\d+) there$/m))[1]);
  await migrateTo(lab, localProgram, 'n2');
  const servers = async (): Promise<string> =>
    (await lab.exec('n1', ['pgrep', '-fc', '[k]rg-homefs home'])).stdout.trim();
  expect(await servers()).not.toBe('0');
  const children = async (): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-c', 'sleep'])).stdout.trim();
  parent.stdin.write('\n');
  await eventually(children, (count) => count === '1'); // without those files it could not become that
  parent.stdin.write('\n');
  await eventually(servers, (count) => count === '0');
  expect(await children()).toBe('1');
});

test('its key opens what is about itself and its guests, and nothing of anybody is done by it', async () => {
  const { run, pid } = await start('n1', ATTACKER);
  const refused = JSON.parse(
    await lab.output('n2', ['node', EVERY_CALL, '10.77.0.1', String(pid)], { cwd: '/' }),
  ) as string[];
  expect(refused).toEqual([...CALLS, 'Host'].filter((name) => !ALLOWED_CALLS.includes(name)).sort());
  expect(await lab.exec('n2', ['krgkill', String(pid)])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('node 2 is untrusted and may not make this call') as string,
  });
  run.stdin.write('on\n');
  await run.waitForOutput(/^heard on$/m);
  run.kill();
});
