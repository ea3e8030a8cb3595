// Tests migration between nodes that booted at different times, and whose monotonic clocks therefore differ.
// A migrated program must see continuous clocks, and its timers must fire on time.
import { asUser, startAsUser } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  migrateTo,
  pidOf,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';

const scratch = scratchDirectory();
const OFFSET_S = 1000;
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 3, balance: false, clockOffset: OFFSET_S });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('gives the nodes different uptimes, including in their guest namespaces', async () => {
  const uptime = async (node: string, enter: string): Promise<number> =>
    Number((await lab.output(node, ['bash', '-c', `${enter} cut -d. -f1 /proc/uptime`])).trim());
  const first = await uptime('n1', '');
  const third = await uptime('n3', 'nsenter --target $(cat /run/krg/guest.pid) --pid --mount --');
  expect(third - first).toBeGreaterThanOrEqual(2 * OFFSET_S);
  expect(third - first).toBeLessThan(3 * OFFSET_S);
});

test.each([
  ['', []],
  [', even if a migration freezes the program twice', ['forks']],
])('keeps clocks continuous, timers punctual and waits uninterrupted%s', async (_when, args) => {
  const fixture = compileFixture('clocks', scratch.path);
  const running = lab.spawn('n1', [fixture, ...args], { stdin: '' });
  await running.waitForOutput(/ready/);
  const pid = await pidOf(lab, 'clocks');
  for (const node of ['n2', 'n3', 'n1', 'n3']) {
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
  }
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: 'ready\n0 wrong\n', stderr: '' });
});

test('lets a sleep finish while it is migrated continuously', async () => {
  const running = lab.spawn('n1', ['sleep', '12'], { stdin: '' });
  const pid = await pidOf(lab, 'sleep');
  // If each migration restarted the sleep, the sleep would never finish while this loop runs.
  const migrationLoop = (async () => {
    for (let round = 0; !running.hasEnded; round++)
      await lab.exec('n1', ['migrate', String(pid), ['n2', 'n3', 'n1'][round % 3] ?? '']);
  })();
  await eventually(
    () => Promise.resolve(running.hasEnded),
    (ended) => ended,
    60_000,
  );
  await migrationLoop;
  expect(await running.result()).toMatchObject({ code: 0, stdout: '', stderr: '' });
});

test('reports the true age of a process on a node with a different uptime', async () => {
  const running = lab.spawn('n1', ['cat']);
  const pid = await pidOf(lab, 'cat');
  await migrateTo(lab, pid, 'n3');
  // krgps fails if n3 answers late.
  const { stdout: etime } = await eventually(
    () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'etime', '-p', String(pid)]),
    ({ code }) => code === 0,
  );
  expect(etime.trim()).toMatch(/^0?0?:?[0-5]\d:\d\d$/);
  running.stdin.end();
  expect((await running.result()).code).toBe(0);
});

// sudo computes the age of a ticket from CLOCK_BOOTTIME, so a rewound clock would revive an expired ticket.
test.each(['n1', 'n3'])(
  "adds the time since the checkpoint to CLOCK_BOOTTIME, but not to CLOCK_MONOTONIC, in a user's restart on %s",
  async (node) => {
    const pauseS = 2;
    const program = `
import os, time
def read_clocks(): return time.clock_gettime(time.CLOCK_BOOTTIME), time.monotonic(), time.time()
before = read_clocks()
print(os.getpid())
while not os.path.exists("/tmp/restarted"): time.sleep(0.01)
print(*(now - earlier for now, earlier in zip(read_clocks(), before)))`;
    const running = startAsUser(lab, node, `exec /usr/bin/python3 -uSc '${program}'`);
    const [, pid = ''] = await running.waitForOutput(/^(\d+)$/m);
    expect(await asUser(lab, node, `checkpoint --kill ${pid}`)).toMatchObject({ code: 0 });
    await running.result();
    const { stdout } = await asUser(lab, node, `sleep ${pauseS}; touch /tmp/restarted; restart ${pid}`);
    const [boottimeS = NaN, monotonicS = NaN, realS = NaN] = stdout.split(' ').map(Number);
    expect(realS - boottimeS).toBeLessThan(pauseS / 2);
    expect(boottimeS - realS).toBeLessThan(OFFSET_S / 2);
    expect(monotonicS).toBeGreaterThan(0);
    expect(realS - monotonicS).toBeGreaterThan(pauseS / 2);
  },
);
