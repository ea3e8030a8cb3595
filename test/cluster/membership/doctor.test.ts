// Makes the common mistakes of a new administrator on two unconfigured machines, and checks that each gets
// its own error message or is found by `krgadm doctor`. The tests depend on each other and must run in order.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { Finding } from '../../../proto/doctor-report';
import type { RefusalCode } from '../../../proto/errors';
import { eventually } from '../../helpers/eventually';
import { startLab, type Lab } from '../../helpers/lab';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';
import type { CommandResult } from '../../helpers/running';
import { scratchDirectory } from '../../helpers/scratch';
import { createJoinCommand, parseJoinCommand } from '../../helpers/join-command';

jest.setTimeout(120_000);

const scratch = scratchDirectory();
const SKEW_LIBRARY = join(scratch.path, 'skew-clock.so');
const AS_USER = 'setpriv --reuid 4242 --regid 4242 --clear-groups env HOME=/nonexistent';
const BANNER_SERVER =
  "require('net').createServer((s) => s.on('error', () => 0).end('SSH-2.0-OpenSSH_9.2\\r\\n')).listen(+process.argv[1], () => console.log('listening')); process.stdin.on('end', process.exit).resume()";
let lab: Lab;
let token: string;

const shell = (node: string, script: string, stdin = ''): Promise<CommandResult> =>
  lab.exec(node, ['sh', '-c', script], { stdin, cwd: '/', timeoutMs: 90_000 });
const skewed = (seconds: number): string => `env LD_PRELOAD=${SKEW_LIBRARY} KRG_TEST_SKEW_S=${seconds}`;
// Drops the replies of a port, which a client cannot tell from a firewall that drops its requests.
const firewall = (node: string, action: 'add' | 'del', port: number): Promise<string> =>
  lab.output(node, ['ip', 'rule', action, 'ipproto', 'tcp', 'sport', String(port), 'blackhole']);
const newToken = async (...options: string[]): Promise<string> =>
  (await createJoinCommand(lab, 'n1', ...options)).token;
const revoke = (revoked: string): Promise<string> =>
  lab.output('n1', ['krgadm', 'token', 'revoke', revoked.split('.')[1] ?? '']);

/** Runs `krgadm doctor`, checks the exit status, and returns one line per finding that is not `ok`. */
async function doctor(node: string, prefix = ''): Promise<string[]> {
  const { code, stdout } = await shell(node, `${prefix} krgadm doctor --json`);
  const { ok, checks } = JSON.parse(stdout) as { ok: boolean; checks: Finding[] };
  expect([ok, code]).toEqual(checks.some(({ level }) => level === 'failure') ? [false, 1] : [true, 0]);
  return checks
    .filter(({ level }) => level !== 'ok')
    .map(({ level, check, message, fix = '' }) =>
      `${level} ${check}: ${message} | ${fix}`.replaceAll('\n', ' '),
    );
}

const problems = async (node: string, prefix = ''): Promise<string[]> =>
  (await doctor(node, prefix)).filter((line) => !line.startsWith('skipped'));
const like = (pattern: RegExp): string => expect.stringMatching(pattern) as string;

async function expectJoinError(
  command: string,
  code: RefusalCode,
  ...values: (string | RegExp)[]
): Promise<void> {
  const result = await shell('n2', 'bash', command); // on stdin, because the command contains the token
  expect(result.stderr).toMatch(refusalStderr('krgadm', code, ...values));
  expect(result.code).not.toBe(0);
}

async function stopAgent(node: string): Promise<void> {
  await shell(node, 'kill $(pgrep -ox krgd); flock /run/krg/krgd.lock true');
}

beforeAll(async () => {
  const source = join(__dirname, '../../fixtures/skew-clock.c');
  execFileSync('gcc', ['-shared', '-fPIC', '-o', SKEW_LIBRARY, source]);
  lab = await startLab({ nodes: 2, bare: true, scratch: 'everywhere' });
});
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('every tool says that the machine is not in a cluster yet', async () => {
  const commands = [
    ...['krgps', 'krgps aux', 'krgtop -bn1', 'krgpgrep x', 'migrate 1 n2', 'checkpoint 1', 'krgview'],
    ...['mosmon', 'krgd', 'krgrun --survive echo ran', 'krgrun --node n2 echo ran'],
  ];
  for (const [command, result] of await Promise.all(
    commands.map(async (command, index) => [command, await shell(`n${1 + (index % 2)}`, command)] as const),
  ))
    expect({ command, ...result }).toMatchObject({
      command,
      code: 1,
      stdout: '',
      stderr: like(/this machine is not in a cluster yet\. Run `krgadm init`/),
    });
  expect(await shell('n1', 'krgrun echo ran')).toMatchObject({
    code: 0,
    stdout: 'ran\n',
    stderr: like(/^krgrun: running echo on this machine only: this machine is not in a cluster yet/),
  });
});

test('doctor and init name the program that has taken the port', async () => {
  const server = lab.spawn('n1', ['node', '-e', BANNER_SERVER, '7700']);
  await server.waitForOutput(/listening/);
  expect(await problems('n1')).toEqual([
    like(/^warning config: this machine is not in a cluster yet.*krgadm init/),
    like(/^failure ports: the agent port 7700 is taken by node\S* \(PID \d+\)/),
  ]);
  expect((await shell('n1', 'krgadm init')).stderr).toMatch(
    refusalText('port-in-use', 7700, /node\S* \(PID/),
  );
  server.stdin.end();
  await server.result();
  const created = await shell('n1', 'krgadm init --users 4242');
  expect(created).toMatchObject({
    code: 0,
    stderr: '',
    stdout: like(/^krgadm doctor: no problems found\.$/m),
  });
  token = parseJoinCommand(created.stdout).token;
  await lab.output('n1', ['krgadm', 'ca', 'backup', '/root/ca']); // or doctor would warn from now on
});

test('doctor finds the accounts and subordinate ranges that have a reserved ID', async () => {
  const files = '/etc/passwd /etc/group /etc/subuid';
  await lab.output('n1', ['sh', '-ec', `touch ${files}; mkdir /root/saved; cp -p ${files} /root/saved`]);
  try {
    await shell('n1', "echo 'mallory:x:2013331456:100::/:/bin/sh' >>/etc/passwd");
    await shell('n1', "printf 'below:x:65525:\\nops:x:65528:\\n' >>/etc/group");
    await shell('n1', "printf 'alice:60000:5526\\nbob:65533:10\\n' >>/etc/subuid");
    expect((await problems('n1')).filter((line) => line.includes('reserved-ids'))).toEqual([
      like(/^failure reserved-ids: the user mallory has the reserved UID 2013331456.*another UID/),
      like(/^failure reserved-ids: a subordinate range of bob has the reserved UID 65533.*subuid/),
      like(/^failure reserved-ids: the group ops has the reserved GID 65528/),
    ]);
  } finally {
    await shell('n1', 'cp -p /root/saved/* /etc');
  }
});

test('join names a wrong address, a wrong port and a firewall', async () => {
  const server = lab.spawn('n1', ['node', '-e', BANNER_SERVER, '22']);
  await server.waitForOutput(/listening/);
  await firewall('n1', 'add', 7701);
  const at = (address: string): string => `krgadm join ${address} --token - <<< ${token}`;
  // Each join binds its agent port for a moment, so concurrent joins need different ports.
  await Promise.all([
    expectJoinError(
      at('10.77.0.1:7701 --port 7800'),
      'join-port-blocked',
      'timed out',
      'node is up',
      'ufw allow 7701/tcp',
    ),
    (async () => {
      await expectJoinError(at('10.77.0.1:7700'), 'join-agent-port', 'n1', 'Use 10.77.0.1:7701');
      await expectJoinError(at('10.77.0.1:22'), 'join-wrong-service', '10.77.0.1:22');
      await expectJoinError(at('10.77.0.1:7799'), 'join-port-unreachable', 'connection refused');
      await expectJoinError(at('first.invalid'), 'join-host-unknown', 'first.invalid');
    })(),
  ]);
  await firewall('n1', 'del', 7701);
  server.stdin.end();
  await server.result();
});

test('join names a clock that is behind or ahead', async () => {
  const command = `krgadm join 10.77.0.1 --token - <<< ${token}`;
  await expectJoinError(`${skewed(-70 * 60)} ${command}`, 'join-clock-skew', /at least \d+min behind/);
  await expectJoinError(`${skewed(3 * 3600)} ${command}`, 'join-clock-skew', '3.0h ahead of');
  await expectJoinError(`${skewed(400 * 86_400)} ${command}`, 'join-server-expired', 'clock');
});

test('join tells an expired token from a revoked one, and explains the closed port', async () => {
  const [expired, revoked] = [await newToken('--hours', '0.000001'), await newToken()];
  await revoke(revoked);
  await expectJoinError(`krgadm join 10.77.0.1 --token - <<< ${expired}`, 'token-expired');
  await expectJoinError(`krgadm join 10.77.0.1 --token - <<< ${revoked}`, 'token-revoked');
  await revoke(token);
  await expectJoinError(
    `krgadm join 10.77.0.1 --token - <<< ${token}`,
    'join-port-closed',
    'krgadm token create',
  );
});

test('join reports a blocked port and mismatched accounts, and a migration names the cause', async () => {
  const addAccount = (name: string): string =>
    `echo ${name}:x:4242:4242::/:/bin/sh >>/etc/passwd; echo ${name}:x:4242: >>/etc/group`;
  await shell('n1', addAccount('alice'));
  await shell('n2', addAccount('bob'));
  await firewall('n2', 'add', 7700);
  const joined = await shell('n2', 'krgadm join 10.77.0.1 --token -', await newToken());
  expect(joined).toMatchObject({ code: 0, stdout: like(/^krgadm doctor: 2 failures, 1 warning\.$/m) });
  expect(joined.stderr).toMatch(
    /^FAILED +inbound +n1 cannot connect to this machine \(10\.77\.0\.2:7700\): connection timed out\n.*\n +ufw allow 7700\/tcp$/m,
  );
  expect(joined.stderr).toMatch(/^FAILED +users +user 4242 is bob here and alice on n1.*\n.*\n +usermod /m);
  expect(joined.stderr).toMatch(/^warning +groups +group 4242 is bob here and alice on n1$/m);
  await shell('n2', "sed -i 's/^bob:/alice:/' /etc/passwd /etc/group");
  const [found, migration] = await Promise.all([
    problems('n1'),
    shell('n1', 'sleep 100 </dev/null >/dev/null 2>&1 & migrate $! n2; kill $!'),
  ]);
  expect(found).toEqual([
    like(/^failure outbound: cannot connect to n2 \(10\.77\.0\.2:7700\): connection timed out.*firewall-cmd/),
  ]);
  expect(migration.stderr).toMatch(
    refusalText('peer-unreachable', 'n2', 'n1', '10.77.0.2:7700', 'connection timed out', 'krgadm doctor'),
  );
  await firewall('n2', 'del', 7700);
  expect(await doctor('n2')).toEqual([]);
});

test('an ordinary user gets the reason for each skipped check, and no accounts', async () => {
  // A user gets the agent's view of n2, which lags behind the removal of the firewall rule.
  const findings = await eventually(
    () => doctor('n1', AS_USER),
    (lines) => !lines.some((line) => line.includes('not online')),
  );
  expect(findings.filter((line) => !line.startsWith('skipped'))).toEqual([]);
  expect(findings).toContainEqual(like(/^skipped config: only root can read/));
  expect(findings).toContainEqual(like(/^skipped users: only root/));
});

test('tools say how to start a stopped agent, and doctor finds the typo that keeps it down', async () => {
  await stopAgent('n2');
  for (const command of ['krgps', 'krgtop -bn1', `${AS_USER} krgps`, `${AS_USER} krgrun --survive echo ran`])
    expect(await shell('n2', command)).toMatchObject({
      code: 1,
      stdout: '',
      stderr: like(/krgd is not running.*Start it with `sudo krgd &`/),
    });
  expect(await problems('n1')).toEqual([like(/^failure outbound: .*n2.*connection refused.*start krgd/)]);
  await shell('n2', "cp /etc/krg/krg.toml /run/good.toml; sed -i 's/^address/adress/' /etc/krg/krg.toml");
  const typo = /\/etc\/krg\/krg\.toml: line \d+: unknown key node\.adress.* Did you mean node\.address\?/;
  expect(await shell('n2', 'krgd --check')).toMatchObject({ code: 2, stderr: like(typo) });
  expect(await problems('n2')).toEqual([like(typo), like(/^failure agent: krgd is not running/)]);
  expect(await shell('n2', 'cp /run/good.toml /etc/krg/krg.toml; krgd --check')).toMatchObject({ code: 0 });
});

test('doctor on both nodes explains a clock that breaks TLS between members', async () => {
  const behind = skewed(-3 * 3600);
  await shell('n2', `${behind} setsid krgd </dev/null >/dev/null 2>&1 &`);
  await eventually(
    () => shell('n2', 'krgadm nodes'),
    ({ code }) => code === 0,
    60_000,
  );
  expect(await problems('n1')).toEqual([
    like(/^failure outbound: .*rejected by n2.*clock.*krgadm doctor` on n2/),
  ]);
  expect(await problems('n2', behind)).toContainEqual(
    like(/^failure clock: this machine's clock is 3\.0h behind the clock of n1.*timedatectl set-ntp true/),
  );
});
