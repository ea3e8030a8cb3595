// Post-copy: a program runs at once where it was moved to and its memory follows; every word of it arrives,
// and nothing is left behind.
import { startLab, type Lab } from '../../helpers/lab';
import { LazyFixture } from '../../helpers/lazy-fixture';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';

const MIB = 128;
const scratch = scratchDirectory();
let lab: Lab;
let program: string;

beforeAll(async () => {
  program = compileFixture('lazy', scratch.path);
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

test.each(['check', 'random'])('out, onward and home, %s after each move', async (mode) => {
  const fixture = await LazyFixture.start(lab, program, mode, MIB);
  for (const target of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, fixture.pid, target);
    expect(await fixture.check()).toBe('right 0');
  }
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await findLeftovers()).toBe('');
});

test('moves that follow each other at once wait for the memory of the one before', async () => {
  const fixture = await LazyFixture.start(lab, program, 'check', MIB);
  for (const target of ['n2', 'n3', 'n2', 'n1', 'n2']) await migrateTo(lab, fixture.pid, target);
  expect(await fixture.check()).toBe('right 0');
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await findLeftovers()).toBe('');
});

test('a trace waits for the memory and says how long it took; a program that is operated on meanwhile stays whole', async () => {
  const fixture = await LazyFixture.start(lab, program, 'surgery', MIB);
  const traced = lab.output('n1', ['migrate', '--trace', '--mode', 'postcopy', String(fixture.pid), 'n2']);
  expect(await traced).toMatch(/\njoin .*\nmemory +n2 +[\d.]+/);
  expect(await fixture.check()).toMatch(/right 0$/);
  await migrateTo(lab, fixture.pid, 'n3');
  expect(await fixture.check()).toMatch(/right 0$/);
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await findLeftovers()).toBe('');
});

test('a program that ends before its memory is there takes everything along', async () => {
  const fixture = await LazyFixture.start(lab, program, 'end', MIB);
  await migrateTo(lab, fixture.pid, 'n2');
  await fixture.trigger();
  expect(await fixture.waitForExit()).toBe('status 7');
  expect(await findLeftovers()).toBe('');
});
