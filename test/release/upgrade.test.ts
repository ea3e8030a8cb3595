// Tests the upgrade of a two-node cluster from the package of 2bfda3876 to the package of this source tree, one node
// at a time and without a reboot. The tests are the steps of one upgrade, and depend on their order.
import { join } from 'node:path';
import { PLAIN_PATH } from '../../lab/environment';
import { eventually } from '../helpers/eventually';
import { parseJoinCommand } from '../helpers/join-command';
import { startLab, type Lab } from '../helpers/lab';
import { buildPackage, releasedPackage } from '../helpers/released-builds';
import type { CommandResult, TestProcess } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';

const NODES = ['n1', 'n2'];
const AS_ANNA = 'setpriv --reuid anna --regid anna --init-groups';
const WAITER = `perl -e '$| = 1; print "$$\\n"; select(undef, undef, undef, 0.05) until -e $ARGV[0]; print "done\\n"'`;
// The nodes have no service manager, so the administrator restarts the agent.
const RESTART_AGENT = `agent=$(pgrep -ox krgd); kill $agent; flock /run/krg/krgd.lock true
  setsid krgd </dev/null >>/run/krg/krgd.log 2>&1 &`;
const LIST_HELPERS = "pgrep -x 'krg-(homefs|netproxy|init)' | grep -vx 1";

const scratch = scratchDirectory();
let lab: Lab;
let newPackage: string;
let checkpointPid: string;

const inShell = (script: string): string[] => ['env', '-i', `PATH=${PLAIN_PATH}`, 'sh', '-c', script];
const attempt = (node: string, script: string): Promise<CommandResult> =>
  lab.exec(node, inShell(script), { cwd: '/', timeoutMs: 120_000 });
const run = (node: string, script: string, stdin = ''): Promise<string> =>
  lab.output(node, inShell(script), { stdin, cwd: '/', timeoutMs: 120_000 });
const waitFor = (node: string, script: string, pattern: RegExp): Promise<CommandResult> =>
  eventually(
    () => attempt(node, script),
    ({ stdout }) => pattern.test(stdout),
    30_000,
  );
const install = (file: string): string => `dpkg --force-unsafe-io --force-depends -i ${file}`;

/** Starts a program of anna's on n1 that ends once the file /srv/NAME exists. */
async function startWaiter(placement: string, name: string): Promise<{ program: TestProcess; pid: string }> {
  const script = `exec ${AS_ANNA} krgrun ${placement} ${WAITER} /srv/${name}`;
  const program = lab.spawn('n1', inShell(script), { cwd: '/' });
  await program.waitForOutput(/^\d+\n/);
  return { program, pid: program.stdout.trim() };
}

async function upgrade(node: string): Promise<string> {
  await waitFor(node, 'find /run/krg/state/homes /run/krg/state/guests -type f', /^$/);
  const output = await run(node, install(newPackage));
  await run(node, RESTART_AGENT);
  await waitFor(node, 'krgadm nodes --json', new RegExp(`"name": ?"${node}"`));
  return output;
}

beforeAll(async () => {
  const oldPackage = releasedPackage('2bfda3876');
  newPackage = buildPackage(join(__dirname, '../..'), scratch.path);
  lab = await startLab({ nodes: NODES.length, bare: true, scratch: 'everywhere' });
  // The packages run /usr/bin/node, which may be too old. With auto-update, each dpkg call would run mandb.
  const prepare = `[ /usr/bin/node -ef ${process.execPath} ] || ln -sf ${process.execPath} /usr/bin/node
    rm -f /var/lib/man-db/auto-update; useradd -m -u 4321 anna && ${install(oldPackage)}`;
  await Promise.all(NODES.map((node) => run(node, prepare)));
  const { argv, token } = parseJoinCommand(await run('n1', 'krgadm init'));
  await run('n2', argv.join(' '), token);
  await run('n1', `krgadm cluster stop && krgadm scheduler automatic opt-in --user anna`);
  await run('n1', `echo '# a note by the administrator' >>/etc/krg/krg.toml`);
  await attempt('n1', `${AS_ANNA} krgrun --node n2 sh -c 'exit 42'`);
  const { program, pid } = await startWaiter('--node n2', 'restarted');
  await run('n1', `${AS_ANNA} checkpoint --kill ${pid}`);
  await program.result();
  checkpointPid = pid;
}, 1_800_000);
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('refuses the upgrade of both nodes while a guest runs, and leaves the agents running', async () => {
  const { program, pid } = await startWaiter('--node n2', 'finished');
  for (const node of NODES) {
    const describeNode = "pgrep -ox krgd; dpkg-query -W -f '${Version} ${Status}' krg";
    const before = await run(node, describeNode);
    const { code, stderr } = await attempt(node, install(newPackage));
    expect(code).toBe(1);
    expect(stderr).toMatch(new RegExp(`refused[^]*^  ${pid} \\(\\w+\\) [^]*krgadm nodes drain`, 'm'));
    expect(await run(node, describeNode)).toBe(before);
  }
  await run('n2', 'krgadm nodes drain');
  await run('n1', 'touch /srv/finished');
  expect(await program.result()).toMatchObject({ code: 0, stdout: `${pid}\ndone\n` });
  await run('n2', 'krgadm node noblock');
}, 180_000);

test('upgrades a drained node, and adopts none of its idle sandboxes', async () => {
  await run('n1', `${AS_ANNA} krgrun --node n2 true`);
  const helpers = (await run('n2', LIST_HELPERS)).split('\n');
  expect(helpers.length).toBeGreaterThan(1);
  expect(await upgrade('n2')).toMatch(/At its next start, krgd will:\n.*convert \/etc\/krg\/krg\.toml/);
  expect(await run('n2', 'getent group krg')).toBe('krg:x:65525:');
  await waitFor('n2', `ps -o stat= -p ${helpers.join()} | grep -v Z`, /^$/);
}, 180_000);

test('exchanges no work between the two versions, and says so on both nodes', async () => {
  await waitFor('n2', 'krgadm nodes', /n1 .* incompatible/);
  await waitFor('n1', 'krgadm nodes', /n2 .* online/);
  expect((await attempt('n2', 'krgadm doctor')).stdout).toMatch(/0\.1\.0 on n1, so these\s+nodes\s+exchange/);
  const launch = (node: string): string => `${AS_ANNA} krgrun --node ${node} echo ran`;
  const migrate = (node: string): string =>
    `krgrun --home sleep 100 & until grep -qx sleep /proc/$!/comm; do sleep 0.1; done
    migrate $! ${node}; status=$?; kill $! && exit $status`;
  for (const script of [launch, migrate]) {
    const [toOld, toNew] = [await attempt('n2', script('n1')), await attempt('n1', script('n2'))];
    expect(toOld.stderr).toMatch(/n2 and n1 exchange no work/);
    expect(toNew.stderr).toMatch(/newer krg with protocol 2, and exchanges no work/);
    expect([toOld.code, toNew.code]).not.toContain(0);
    expect(toOld.stdout + toNew.stdout).toBe('');
  }
  // A job without a chosen node runs at home.
  for (const node of NODES) expect(await run(node, `${AS_ANNA} krgrun uname -n`)).toBe(node);
}, 120_000);

test('keeps the configuration, members, history and checkpoints, and migrates again', async () => {
  const helpers = (await run('n1', LIST_HELPERS)).split('\n');
  await upgrade('n1');
  await waitFor('n1', `ps -o stat= -p ${helpers.join()} | grep -v Z`, /^$/);
  await waitFor('n1', 'krgadm nodes', /n1 .* online[^]*n2 .* online/);
  expect(await run('n1', 'cat /etc/krg/krg.toml')).toContain('# a note by the administrator');
  expect(await run('n1', 'krgadm scheduler')).toMatch(/automatic-user-\S+ .*opt-in/);
  expect(await run('n1', 'krgadm history --user anna')).toMatch(/anna .* 42\b/);
  expect(await run('n1', `touch /srv/restarted; ${AS_ANNA} restart ${checkpointPid}`)).toBe('done');

  // A guest with helpers of the package's own protocol is no obstacle.
  const { program, pid } = await startWaiter('--node n2', 'reinstalled');
  await run('n2', '/var/lib/dpkg/info/krg.preinst upgrade');
  await run('n2', RESTART_AGENT);
  await run('n1', 'touch /srv/reinstalled');
  expect(await program.result()).toMatchObject({ code: 0, stdout: `${pid}\ndone\n` });
}, 180_000);
