// Tests successful post-copy migrations, in which a program resumes on the target immediately and its memory
// is transferred afterwards. Every word of memory must arrive, and no helper processes or files may be left
// behind.
import { chmodSync } from 'node:fs';
import { startLab, type Lab } from '../../helpers/lab';
import { LazyFixture } from '../../helpers/lazy-fixture';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';

const MIB = 128;
const scratch = scratchDirectory();
let lab: Lab;
let program: string;

beforeAll(async () => {
  program = compileFixture('lazy', scratch.path);
  chmodSync(scratch.path, 0o755);
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 3, balance: false, mode: 'postcopy' });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const FIND_LEFTOVERS =
  "find /run/krg/state/following /run/krg/state/frozen /run/krg/images -mindepth 1; pgrep -l 'krg-(pages|holder|shim)'; find /sys/fs/cgroup -type d -path '*krg/freeze/*'";

async function findLeftovers(): Promise<string> {
  const all = async (): Promise<string> =>
    (
      await Promise.all(
        ['n1', 'n2', 'n3'].map(async (node) => (await lab.exec(node, ['bash', '-c', FIND_LEFTOVERS])).stdout),
      )
    ).join('');
  return eventually(all, (text) => text === '').catch(all);
}

test.each(['check', 'random'])(
  'preserves memory across migrations out, onward and home (fixture mode %s)',
  async (mode) => {
    const fixture = await LazyFixture.start(lab, program, mode, MIB);
    for (const target of ['n2', 'n3', 'n1']) {
      await migrateTo(lab, fixture.pid, target);
      expect(await fixture.check()).toBe('right 0');
    }
    expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
    expect(await findLeftovers()).toBe('');
  },
);

test("keeps the memory of a user's program out of the images when the program leaves a sandbox", async () => {
  const asUser = `cd / && setpriv --reuid 51000 --regid 51000 --clear-groups ${program}`;
  const fixture = await LazyFixture.start(lab, asUser, 'check', MIB);
  const onN2 = (script: string): Promise<string> => lab.output('n2', ['sh', '-c', script]);
  const failpoint = '/run/krg/failpoints/source-dumped';
  await migrateTo(lab, fixture.pid, 'n2');
  expect(await onN2('cat /run/krg/state/guests/*.json')).toContain('"hasFiles":true');
  await onN2(`mkdir -p /run/krg/failpoints && printf pause >${failpoint}`);
  const migration = migrateTo(lab, fixture.pid, 'n3');
  await eventually(
    () => onN2('ls /run/krg/failpoints'),
    (names) => names.includes('reached'),
    60_000,
  );
  const imagesMib = Number.parseInt(await onN2('du -sm /run/krg/images'), 10);
  await onN2(`rm -f ${failpoint}`);
  await migration;
  expect(await fixture.check()).toBe('right 0');
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(imagesMib).toBeLessThan(MIB / 8);
  expect(await findLeftovers()).toBe('');
});

// Each restored thread touches its own stack, at a time when only faulted pages are transferred.
test('restores a program whose 400 threads wait for pages at the same time', async () => {
  const script = `import os, threading
done = threading.Event()
for _ in range(400): threading.Thread(target=done.wait).start()
print(os.getpid(), flush=True); input(); done.set()`;
  const run = lab.spawn('n1', ['/usr/bin/python3', '-c', script], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\n/, 60_000))[1]);
  const failpoint = '/run/krg/failpoints/target-arrived';
  const onN2 = (command: string): Promise<string> => lab.output('n2', ['sh', '-c', command]);
  await onN2(`mkdir -p /run/krg/failpoints && printf pause >${failpoint}`);
  const migration = lab.output('n1', ['migrate', '--force', '--mode', 'postcopy', String(pid), 'n2'], {
    timeoutMs: 150_000,
  });
  await eventually(
    () => onN2('ls /run/krg/failpoints'),
    (names) => names.includes('target-arrived.reached'),
    60_000,
  );
  // During the restore, the sender pauses repeatedly, so that the requests pile up.
  const pauseSender = `for round in $(seq 6); do
    sender=$(pgrep -x krg-pages); kill -STOP $sender; sleep 1; kill -CONT $sender; sleep 0.02
  done 2>/dev/null`;
  await Promise.all([lab.exec('n1', ['sh', '-c', pauseSender]), onN2(`rm ${failpoint}`), migration]);
  run.stdin.end('\n');
  expect((await run.result()).code).toBe(0);
  expect(await findLeftovers()).toBe('');
}, 180_000);

test('avoids post-copy for a process with several threads, even if a thread starts just before the freeze', async () => {
  const script = `import os, threading
print(os.getpid(), flush=True); input()
threading.Thread(target=threading.Event().wait, daemon=True).start()
print('started', flush=True); input()`;
  const run = lab.spawn('n1', ['/usr/bin/python3', '-c', script], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/, 60_000);
  const onN1 = (command: string): Promise<string> => lab.output('n1', ['sh', '-c', command]);
  const failpoint = '/run/krg/failpoints/source-connected';
  await onN1(`mkdir -p /run/krg/failpoints && printf pause >${failpoint}`);
  const migration = onN1(`migrate --trace ${pid} n2`);
  await onN1(`until [ -e ${failpoint}.reached ]; do sleep 0.05; done`);
  run.stdin.write('\n');
  await run.waitForOutput(/started/, 60_000);
  await onN1(`rm ${failpoint}`);
  expect(await migration).toMatch(/^copy: .*several threads/m);
  expect(await onN1(`migrate --mode postcopy ${pid} n3 2>&1; true`)).toMatch(
    /several threads[^]*mode-unavailable/,
  );
  expect(await onN1(`migrate --trace --force ${pid} n3`)).toMatch(
    /^copy: the configured mode .*several threads/m,
  );
  expect(await onN1(`migrate --trace --force --mode postcopy ${pid} n1`)).toMatch(/^postcopy: /m);
  run.stdin.end('\n');
  expect((await run.result()).code).toBe(0);
  expect(await findLeftovers()).toBe('');
}, 180_000);

test('makes each back-to-back migration wait for the previous memory transfer', async () => {
  const fixture = await LazyFixture.start(lab, program, 'check', MIB);
  for (const target of ['n2', 'n3', 'n2', 'n1', 'n2']) await migrateTo(lab, fixture.pid, target);
  expect(await fixture.check()).toBe('right 0');
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await findLeftovers()).toBe('');
});

test('includes the memory transfer in --trace, and preserves a program that changes its mappings', async () => {
  const fixture = await LazyFixture.start(lab, program, 'surgery', MIB);
  const traced = lab.output('n1', ['migrate', '--trace', '--mode', 'postcopy', String(fixture.pid), 'n2']);
  expect(await traced).toMatch(/\nrelay .*\nmemory +n2 +[\d.]+/);
  expect(await fixture.check()).toMatch(/right 0$/);
  await migrateTo(lab, fixture.pid, 'n3');
  expect(await fixture.check()).toMatch(/right 0$/);
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await findLeftovers()).toBe('');
});

test('cleans up when the program exits before its memory has arrived', async () => {
  const fixture = await LazyFixture.start(lab, program, 'end', MIB);
  await migrateTo(lab, fixture.pid, 'n2');
  await fixture.trigger();
  expect(await fixture.waitForExit()).toBe('status 7');
  expect(await findLeftovers()).toBe('');
});
