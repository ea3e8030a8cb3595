// Tests the promises of a cluster that `sudo krgadm init` and the printed join command have formed, with no
// other setting. ann is the founder, bob joins the group krg, and eve is never admitted. The tests run in order.
import { eventually } from '../../helpers/eventually';
import { createJoinCommand, parseJoinCommand, runJoin } from '../../helpers/join-command';
import { startLab, type Lab } from '../../helpers/lab';
import type { CommandResult } from '../../helpers/running';

const USERS = { ann: 2101, bob: 2102, eve: 2103 };
const TASK = '/srv/task.mjs';

let lab: Lab;
let initOutput: string;

const asRoot = (node: string, line: string): Promise<string> => lab.output(node, ['bash', '-ec', line]);
const login = (name: string, line: string): string[] => [
  ...`setpriv --reuid ${name} --regid ${name} --init-groups bash -c`.split(' '),
  line,
];
const asUser = (node: string, name: string, line: string): Promise<CommandResult> =>
  lab.exec(node, login(name, line), { cwd: '/' });

/** Starts a process on n1 that has `secret-NAME` among its arguments, and returns the PID. */
async function startSleeper(name: string): Promise<number> {
  const line = `echo $$; exec -a secret-${name} sleep 600 &>/dev/null </dev/null`;
  return Number((await lab.spawn('n1', login(name, line), { cwd: '/' }).waitForOutput(/^(\d+)\n/))[1]);
}

beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true, disks: 'own' });
  const accounts = Object.entries(USERS).map(
    ([name, id]) => `groupadd -g ${id} ${name}; useradd -u ${id} -g ${id} ${name}`,
  );
  for (const node of ['n1', 'n2']) await asRoot(node, `groupdel krg || :; ${accounts.join('; ')}`);
  const task = `import { defineTask } from 'krg/task'; export default defineTask({ init: () => 0, run: () => 'task ran' });`;
  await lab.output('n1', ['tee', TASK], { stdin: task });
  initOutput = await asRoot('n1', 'SUDO_USER=ann krgadm init');
  await runJoin(lab, 'n2', parseJoinCommand(initOutput));
}, 120_000);
afterAll(() => lab.stop());

test('admits one machine with a token, unless a count is given', async () => {
  const { argv, token } = parseJoinCommand(initOutput);
  expect((await lab.exec('n3', argv, { stdin: token })).stderr).toContain('[token-used]');
  expect(initOutput).toContain('krgadm token create --uses COUNT');
  await createJoinCommand(lab, 'n1');
  await createJoinCommand(lab, 'n1', '--uses', '5');
  expect((await asRoot('n1', 'krgadm token list')).match(/\d+ of \d+/g)).toEqual([
    '1 of 1',
    '0 of 1',
    '0 of 5',
  ]);
});

test('migrates only offered programs, until the printed command is run', async () => {
  const modes = async (): Promise<string> => asRoot('n1', 'krgadm scheduler');
  expect(await modes()).toMatch(/^n1, n2:\n[^]*\nautomatic +opt-in /);
  const why = await asUser('n1', 'ann', `krgadm why ${await startSleeper('ann')}`);
  expect(why.stdout).toMatch(/CAN_MIGRATE/);
  await asRoot('n1', /^ {2}sudo (krgadm scheduler .*)$/m.exec(initOutput)?.[1] ?? 'false');
  expect(await modes()).toMatch(/^n1, n2:\n[^]*\nautomatic +sessions /);
});

test('lets the founder use krg on every node', async () => {
  expect(initOutput).toContain('Only root, ann, and the group krg may use krg.');
  expect(await asUser('n1', 'ann', 'krgrun --node n2 id -un')).toMatchObject({ code: 0, stdout: 'ann\n' });
  expect(await asUser('n2', 'ann', 'krgrun --node n1 id -un')).toMatchObject({ code: 0, stdout: 'ann\n' });
});

test('tells any other user whom to ask, in every command', async () => {
  const pid = await startSleeper('eve');
  const commands = [
    ...['krgrun true', `krgrun --task ${TASK}`, 'krgsh n2 true', `migrate ${pid} n2`, `checkpoint ${pid}`],
    ...[
      `restart ${pid}`,
      `krgcapset -k ${pid} -s`,
      `krgkill -0 ${pid}`,
      `krgwait ${pid}`,
      'krgps',
      'krgps aux',
    ],
    ...['krgpgrep sleep', 'krgpstree', 'krgtop -bn1', 'krgadm nodes', 'krgadm cluster', 'mosmon --once'],
  ];
  const message =
    'user eve may not use krg on n1. Ask the administrator of n1 to run `sudo usermod -aG krg eve`';
  const outcomes = [];
  for (const command of commands) outcomes.push({ command, ...(await asUser('n1', 'eve', command)) });
  expect(outcomes.filter(({ code, stderr }) => code === 0 || !stderr.includes(message))).toEqual([]);
  expect((await asUser('n1', 'eve', `cat /run/krg/proc/${pid}/cmdline`)).stderr).toMatch(/denied/);
  expect(await asUser('n1', 'eve', 'krgadm --help')).toMatchObject({ code: 0 });
  // The mode is `sessions` by now. The scheduler and root's requests share the preflight.
  expect((await lab.exec('n1', ['migrate', String(pid), 'n2'])).stderr).toContain('[user-not-listed]');
}, 90_000);

test("admits a member of the group at home, and the member's guests on a node without the group", async () => {
  await asRoot('n2', 'groupdel krg');
  await asRoot('n1', /^ {2}sudo (usermod .*)USER$/m.exec(initOutput)?.[1]?.concat('bob') ?? 'false');
  expect((await asUser('n2', 'bob', 'krgps')).stderr).toContain(
    '`sudo groupadd --force --system --gid 65525 krg && sudo usermod -aG krg bob`',
  );
  const line = `krgrun --node n2 sh -c 'krgps -o node= -p $$' && krgrun --node n2 --task ${TASK}`;
  expect(await asUser('n1', 'bob', line)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^ *n2\n.*task ran/) as string,
  });
});

test("hides other users' arguments and file names where /proc does", async () => {
  const own = await startSleeper('ann');
  const other = await startSleeper('bob');
  expect(await asUser('n1', 'bob', `migrate ${other} n2`)).toMatchObject({ code: 0 });
  const queries: readonly (readonly [string, RegExp])[] = [
    ['krgps -e -o args', /secret-bob/],
    ['krgps aux', /secret-bob/],
    ['krgpgrep -af secret-b.b', /secret-bob/],
    ['krgtop -bcn1 -w 200', /secret-bob/],
    [`cat /run/krg/proc/${other}/cmdline`, /secret-bob/],
    ['krgadm log', new RegExp(`${other} \\(sleep\\) migrated`)],
    [`krgadm why ${other}`, /n1/],
    ['krgadm history', /bob/],
  ];
  const revealing = async (name: string): Promise<string[]> => {
    const found = [];
    for (const [query, secret] of queries)
      if (secret.test((await asUser('n1', name, query)).stdout)) found.push(query);
    return found;
  };
  const all = queries.map(([query]) => query);
  expect(await revealing('ann')).toEqual(all);

  await asRoot('n1', 'groupadd -g 2200 monitors; mount -o remount,hidepid=invisible,gid=2200 /proc');
  await eventually(
    () => revealing('ann'),
    (found) => found.length === 0,
  );
  expect(await revealing('bob')).toEqual(all);
  expect((await asUser('n1', 'ann', `migrate ${own} n2 && krgps aux`)).stdout).toContain('secret-ann');
  await asRoot('n1', 'usermod -aG monitors ann');
  expect(await revealing('ann')).toEqual(all);
}, 90_000);

test('refuses a pattern in sandbox.hidden', async () => {
  const check = `sed 's|^# hidden = .*|hidden = ["~/*.pem"]|' /etc/krg/krg.toml >/tmp/krg.toml; krgd --check --config /tmp/krg.toml`;
  const { code, stderr } = await lab.exec('n1', ['sh', '-c', check]);
  expect(code).not.toBe(0);
  expect(stderr).toMatch(/sandbox\.hidden\[0\] is "~\/\*\.pem", expected a path without wildcards/);
});
