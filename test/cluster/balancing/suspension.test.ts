// Tests that jobs which outgrow the memory migrate or are suspended to disk, as an ordinary user. Each node appears
// to have 400 MiB (test/fixtures/small-node.c), and so keeps a reserve of 100 MiB and a floor of 50 MiB.
// test/machines/stock-kernel.test.ts has the test with a real limit.
import { chmodSync } from 'node:fs';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, PRINT_NODE } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { scratchDirectory } from '../../helpers/scratch';

const UID = 52_046;
const AS_ANNA = ['setpriv', '--reuid=anna', '--regid=anna', '--init-groups', 'bash', '-c'];
const IMAGES = '/run/krg/lib/suspended';
const TIMEOUT_MS = 90_000;

let lab: Lab;
// On a disk, unlike the lab's own directories on most machines.
const scratch = scratchDirectory('/var/tmp');
const asRoot = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const asAnna = (script: string): Promise<string> => lab.output('n1', [...AS_ANNA, script], { cwd: '/' });
const until = (poll: () => Promise<string>, pattern: RegExp): Promise<string> =>
  eventually(poll, (text) => pattern.test(text), TIMEOUT_MS);

jest.setTimeout(240_000);

beforeAll(async () => {
  const { path } = scratch;
  chmodSync(path, 0o755);
  const [hog, smallNode] = ['hog', 'small-node'].map((name) => compileFixture(name, path));
  process.env['KRG_FAILPOINTS'] = '1'; // the lab passes KRG_* variables to its agents
  lab = await startLab({
    balance: true,
    latencyMs: 0.2,
    disks: 'own',
    shares: [`n1=${path}`, `n2=${path}`],
  });
  await asRoot('n1', `useradd -lm -u ${UID} anna; install ${hog} /usr/bin`);
  for (const node of ['n1', 'n2'])
    await asRoot(
      node,
      `set -e; mkdir -p ${path}/${node} ${IMAGES}; mount --bind ${path}/${node} ${IMAGES}
      setsid -f ${smallNode} 400 ${UID} /run/meminfo </dev/null >/dev/null 2>&1
      until [ -s /run/meminfo ]; do sleep 0.05; done; mount --bind /run/meminfo /proc/meminfo`,
    );
  await until(() => asAnna('timeout 2 krgrun --memory 1G true 2>&1; true'), /queue-memory-impossible/);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

class Job {
  private totalMib = 0;

  private constructor(
    readonly shell: TestProcess,
    readonly pid: number,
    readonly parent: number,
  ) {}

  // With job control, a background job does not ignore SIGINT.
  static async start(options: string, mib: number, file = ''): Promise<Job> {
    const script = `set -m; krgrun ${options} hog ${file} & set +m; echo "pid $! $$"; wait $!; echo "status $?"`;
    const shell = lab.spawn('n1', [...AS_ANNA, script], { cwd: '/' });
    const [, pid, parent] = await shell.waitForOutput(/^pid (\d+) (\d+)\n/m, TIMEOUT_MS);
    const job = new Job(shell, Number(pid), Number(parent));
    if (mib > 0) await job.grow(mib).done();
    return job;
  }

  grow(mib: number): { readonly done: () => Promise<unknown> } {
    const pattern = new RegExp(`^holds ${(this.totalMib += mib)}$`, 'm');
    this.shell.stdin.write(`${mib}\n`);
    return { done: () => this.shell.waitForOutput(pattern, TIMEOUT_MS) };
  }

  async finish(): Promise<void> {
    this.shell.stdin.write('0\n');
    const [, report] = await this.shell.waitForOutput(/^(.*\nstatus \d+)$/m, TIMEOUT_MS);
    expect(report).toBe(`intact ${this.pid} ${this.parent}\nstatus 7`);
  }

  untilExplained(pattern: RegExp): Promise<string> {
    return until(() => asAnna(`krgadm why ${this.pid}; true`), pattern);
  }

  untilSuspended(): Promise<string> {
    return this.untilExplained(/suspended to disk: waits for/);
  }
}

// Starts two jobs on n1 that may not leave, and lets the younger job grow until the node is below its floor.
async function overfillHome(file = ''): Promise<[Job, Job]> {
  const [older, younger] = [await Job.start('--allow n1', 220), await Job.start('--allow n1', 20, file)];
  younger.grow(125);
  return [older, younger];
}

const untilNoImages = (): Promise<string> => until(() => asRoot('n1', `ls ${IMAGES}`), /^$/);

test('the youngest job is suspended, survives an agent restart, and resumes intact', async () => {
  const [older, younger] = await overfillHome();
  await younger.untilSuspended();
  expect(await asAnna(`krgps -p ${younger.pid}`)).toMatch(/suspended.* W/);
  await until(() => asRoot('n1', `grep RssAnon /proc/${younger.pid}/status`), /\s\d{1,4} kB/);
  const { done } = younger.grow(10);
  await asAnna(`kill -INT ${younger.pid}`);
  await asRoot('n1', "kill -9 $(pgrep -o -f '^krgd --config')");
  await younger.untilSuspended();
  await older.finish();
  await done();
  await younger.shell.waitForOutput(/^interrupted$/m, TIMEOUT_MS);
  await younger.finish();
  await untilNoImages();
});

test('a guest that fits nowhere is suspended, and resumes on the node where memory becomes free', async () => {
  const [onHome, onRemote] = [await Job.start('--allow n1', 220), await Job.start('--allow n2', 220)];
  const guest = await Job.start('--node n2', 20);
  const { done } = guest.grow(125);
  await guest.untilSuspended();
  await until(() => asRoot('n2', `ls ${IMAGES}; pgrep -cx hog`), /^1$/);
  await onHome.finish();
  await done();
  await guest.untilExplained(/migrated to n1/);
  await guest.finish();
  await onRemote.finish();
});

test('a suspended job can be killed, and does not resume with a replaced file or directory', async () => {
  await asAnna('mkdir /home/anna/data; echo old >/home/anna/data/input');
  await lab.output('n1', ['chown', '4711', '/home']); // a third user may own an ancestor from the start
  const [older, younger] = await overfillHome('/home/anna/data/input');
  await younger.untilSuspended();
  // The images have the job's settings, so a change must not seem to succeed.
  await expect(asAnna(`krgcapset --lock --pid ${younger.pid}`)).rejects.toThrow('[process-exited]');
  await lab.output('n1', ['chown', '4711', '/home/anna/data']);
  await older.finish();
  await younger.untilExplained(/\/home\/anna\/data now belongs to user 4711/);
  await lab.output('n1', ['sh', '-c', 'chown 0 /home; cd /home/anna/data; rm input; echo new >input']);
  await younger.untilExplained(/\/data\/input was replaced or deleted/);
  await asAnna(`kill ${younger.pid}`);
  await younger.shell.waitForOutput(/^status 143$/m, TIMEOUT_MS);
  await untilNoImages();
});

test('a suspended job stops, continues and dies of the signals that the job does not handle', async () => {
  const [older, younger] = await overfillHome();
  await younger.untilSuspended();
  const readState = (): Promise<string> => asAnna(`ps -o state= -p ${younger.pid}`);
  await asAnna(`kill -TSTP ${younger.pid}`);
  await until(readState, /^T/);
  await asAnna(`kill -CONT ${younger.pid}`);
  await until(readState, /^S/);
  await asAnna(`kill -WINCH ${younger.pid}; kill -HUP ${younger.pid}`);
  await younger.shell.waitForOutput(/^status 129$/m, TIMEOUT_MS);
  await older.finish();
  await untilNoImages();
});

test('a job that was stopped while suspended resumes intact', async () => {
  const [older, younger] = await overfillHome();
  await younger.untilSuspended();
  await asAnna(`kill -TSTP ${younger.pid}`);
  await until(() => asAnna(`ps -o state= -p ${younger.pid}`), /^T/);
  await older.finish();
  await untilNoImages();
  await asAnna(`kill -CONT ${younger.pid}`);
  await younger.grow(1).done();
  await younger.finish();
});

// The disk has space, but too few inodes, so that the failure occurs in the middle of the dump.
test('a job stays frozen in memory if the disk fills up, and continues when memory is free', async () => {
  await asRoot(
    'n1',
    `set -e; mount -t tmpfs -o nr_inodes=20 none /mnt; cd /mnt; mkdir lower upper work
    mount -t overlay none -o lowerdir=lower,upperdir=upper,workdir=work ${IMAGES}`,
  );
  const [older, younger] = await overfillHome();
  await until(
    () => asRoot('n1', 'krgadm log'),
    new RegExp(`${younger.pid} was not migrated to the disk of n1`),
  );
  const growAndExplain = (): Promise<string> => (younger.grow(2), asAnna(`krgadm why ${younger.pid}; true`));
  await until(growAndExplain, /frozen until n1 has more free memory/);
  await older.finish();
  await younger.grow(1).done();
  await younger.finish();
  await asRoot('n1', `umount -l ${IMAGES}`);
});

test('of the queued jobs inside a guest, the growing job is held until the other job has ended', async () => {
  const script = `(echo 220; read -r line <&3; echo 0) | krgrun --memory 1M hog &
    until [ -e go ]; do sleep 0.1; done
    (echo 125; while [ -e go ]; do echo 1; sleep 0.2; done; echo 0) | krgrun --memory 1M hog &
    echo "second $!"; wait; echo finished`;
  const launch = 'cd ~anna; exec krgrun --allow n2 --node n2 bash -c "exec 3<&0; $0"';
  const guest = lab.spawn('n1', [...AS_ANNA, launch, script], { cwd: '/' });
  await guest.waitForOutput(/^holds 220$/m, TIMEOUT_MS);
  await asAnna('touch ~anna/go');
  const [, pid = ''] = await guest.waitForOutput(/^second (\d+)$/m, TIMEOUT_MS);
  await until(() => asAnna(`krgadm why ${pid}; true`), /frozen until n2 has more free memory/);
  guest.stdin.write('\n');
  await asAnna('rm ~anna/go');
  await guest.waitForOutput(/^intact [^]*^intact [^]*^finished$/m, TIMEOUT_MS);
});

test('a restore is aborted if its node runs out of memory, and the job continues on its source', async () => {
  const [resident, job] = [await Job.start('--allow n2', 20), await Job.start('--home', 150)];
  const failpoint = '/run/krg/failpoints/target-arrived';
  await asRoot('n2', `mkdir -p /run/krg/failpoints; echo pause >${failpoint}`);
  const migration = asAnna(`migrate --mode copy ${job.pid} n2 2>&1; echo "status $?"`);
  await until(() => asRoot('n2', `ls ${failpoint}.reached; true`), /reached/);
  await resident.grow(335).done();
  await asRoot('n2', `rm -f ${failpoint}*`);
  // A slow source can notice the closed data connection first.
  expect(await migration).toMatch(/\[(restore-out-of-memory|page-transfer-failed)\][^]*status 1$/);
  expect(await asRoot('n2', 'krgadm log')).toContain(`the restore of ${job.pid} was aborted`);
  await job.finish();
  await resident.finish();
});

test('a plain krgrun waits while memory is short', async () => {
  const large = await Job.start('--allow n1', 320);
  await until(() => asAnna('timeout 2 krgrun --allow n1 true; echo $?'), /^124$/);
  await until(() => asAnna(`krgrun ${PRINT_NODE}`), /^n2$/);
  const waiting = await Job.start('--allow n1', 0);
  await waiting.untilExplained(/is queued: waits for free memory/);
  await large.finish();
  await waiting.grow(1).done();
  await waiting.finish();
});
