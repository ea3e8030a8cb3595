// Tests that a blocked transfer returns its full count, although each freeze and each ptrace stop ends the system
// call early. See native/migration/tracing/short-transfers.h.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const FIXTURE = readFileSync(join(__dirname, '../../fixtures/short-transfers.py'), 'utf8');
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

interface Program {
  readonly pid: number;
  /** Sends a command to the fixture, and waits until all transfers are blocked again. */
  send(command: string): Promise<void>;
  expectCompleteTransfers(): Promise<void>;
}

async function start(...setprivOptions: readonly string[]): Promise<Program> {
  const shell = ['sh', '-c', 'echo $$; exec /usr/bin/python3 -c "$0"', FIXTURE];
  const running = lab.spawn('n1', [...AS_USER, ...setprivOptions, ...shell], { cwd: '/' });
  await running.waitForOutput(/start done\n/);
  let confirmations = 1;
  return {
    pid: Number(running.stdout.split('\n')[0]),
    send: async (command) => {
      running.stdin.write(`${command}\n`);
      await running.waitForOutput(new RegExp(`(.* done\\n){${++confirmations}}`));
    },
    expectCompleteTransfers: async () => {
      running.stdin.end('finish\n');
      const stdout: unknown = expect.stringMatching(/\nfaults:\n$/);
      expect(await running.result()).toMatchObject({ code: 0, stderr: '', stdout });
    },
  };
}

test('completes blocked transfers across migrations in every mode, but lets a signal end one', async () => {
  const program = await start();
  for (const [mode, node] of [
    ['precopy', 'n2'],
    ['postcopy', 'n3'],
    ['copy', 'n1'],
  ] as const) {
    const force = mode === 'postcopy' ? ['--force'] : []; // the fixture has several threads
    await lab.output('n1', ['migrate', ...force, '--mode', mode, String(program.pid), node]);
    await program.send('step');
  }
  await program.send('signal');
  await program.expectCompleteTransfers();
});

test('completes blocked transfers and large reads after the Landlock probe and a rollback', async () => {
  const program = await start('--no-new-privs');
  const failpoint = `/proc/${lab.initPid('n1')}/root/run/krg/failpoints/source-dumped`;
  await program.send('spin');
  writeFileSync(failpoint, 'fail');
  try {
    await expect(migrateTo(lab, program.pid, 'n2')).rejects.toThrow(/source-dumped/);
  } finally {
    rmSync(failpoint);
  }
  await program.send('step');
  await program.expectCompleteTransfers();
});

test('loses no output of unbuffered Python, whose reader stays at home', async () => {
  const writer = `echo $$ >&2; exec /usr/bin/python3 -u -c 'print("x" * 3_000_000)' </dev/null`;
  const reader = 'dd bs=1 count=1 status=none; echo started; read -r line <&3; wc -c';
  const pipeline = ['sh', '-c', 'exec 3<&0; sh -c "$0" 3<&- | sh -c "$1"', writer, reader];
  const running = lab.spawn('n1', [...AS_USER, ...pipeline], { cwd: '/' });
  await running.waitForOutput(/started/);
  await eventually(() => Promise.resolve(running.stderr), Boolean);
  await migrateTo(lab, Number(running.stderr), 'n2');
  running.stdin.end('\n');
  expect(await running.result()).toMatchObject({ code: 0, stdout: 'xstarted\n3000000\n' });
});
