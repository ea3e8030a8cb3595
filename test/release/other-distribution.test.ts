// Tests two nodes with different Debian releases. Each node's programs must run on the other node with the
// files of their home node. Runs only with KRG_LONG=1, because the test downloads a distribution.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, migrateTo, locateProcess } from '../helpers/migration';

const SUITES = ['trixie', 'bookworm']; // at least one differs from the test machine's
const FETCH_TIMEOUT_MS = 1_800_000;
const localSuite = /^VERSION_CODENAME=(.*)$/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? '';
const otherSuite = SUITES.find((suite) => suite !== localSuite) ?? '';
const skipReason =
  process.env.KRG_LONG === undefined
    ? 'only with KRG_LONG=1'
    : existsSync('/usr/sbin/debootstrap')
      ? undefined
      : 'debootstrap is not installed';
const describeIfAvailable = skipReason === undefined ? describe : describe['skip'];

describeIfAvailable(
  `two distributions${skipReason === undefined ? '' : ` (krg-skip-ok: ${skipReason})`}`,
  () => {
    let lab: Lab;
    let tree: string;

    beforeAll(async () => {
      tree = mkdtempSync(join(tmpdir(), 'krg-distribution-'));
      const packages = '--include=procps';
      execFileSync('debootstrap', ['--variant=minbase', packages, otherSuite, tree], { stdio: 'ignore' });
      lab = await startLab({ disks: 'own', roots: [`n2=${tree}`] });
    }, FETCH_TIMEOUT_MS);
    afterAll(async () => {
      await lab.stop();
      rmSync(tree, { recursive: true });
    });

    test.each([
      ['n1', 'n2', localSuite],
      ['n2', 'n1', otherSuite],
    ])('launches a program of %s on %s, and migrates it home and back', async (home, remoteNode, suite) => {
      const script =
        'grep ^VERSION_CODENAME= /etc/os-release; while [ ! -e /tmp/go ]; do sleep 0.1; done; ldd --version | head -n 1; bash --version | head -n 1';
      const plain = 'ldd --version | head -n 1; bash --version | head -n 1';
      const run = lab.spawn(home, ['krgrun', '--node', remoteNode, 'bash', '-c', `echo $$; ${script}`], {
        cwd: '/',
        stdin: '',
      });
      const pid = Number((await run.waitForOutput(/^(\d+)\n/m))[1]);
      await run.waitForOutput(/VERSION/);
      for (const node of [home, remoteNode]) {
        await migrateTo(lab, pid, node, home);
        await eventually(
          () => locateProcess(lab, pid, home),
          (location) => location === node,
        );
      }
      await lab.output(home, ['touch', '/tmp/go'], { cwd: '/' });
      const expected = await lab.output(home, ['bash', '-c', plain], { cwd: '/' });
      expect(await run.result()).toMatchObject({
        code: 0,
        stdout: `${pid}\nVERSION_CODENAME=${suite}\n${expected}\n`,
      });
    });
  },
);
