// Tests that processes that share a cgroup limit on their home node also share the limit on a remote node. A
// temporary directory imitates the cgroup hierarchy, because the real hierarchy may have no controllers
// enabled.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Cgroups } from '../../../../../agent/platform/linux/cgroups';
import { findCgroup2Mount } from '../../../../../agent/platform/linux/proc/proc';

jest.mock<object>('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  findCgroup2Mount: jest.fn<string, []>(),
}));

const [FIRST, SECOND, THIRD] = [65_601, 65_602, 65_603].map((pid) => `guests/${pid}.1`) as [
  string,
  string,
  string,
];
let mount: string;

beforeEach(() => {
  mount = mkdtempSync(join(tmpdir(), 'krg-cgroups-'));
  jest.mocked(findCgroup2Mount).mockReturnValue(mount);
});

afterEach(() => rmSync(mount, { recursive: true }));

function writeHomeLimit(path: string, file: string, text: string): string {
  mkdirSync(join(mount, path), { recursive: true });
  writeFileSync(join(mount, path, file), text);
  return join(mount, path);
}

const readMemoryMax = (path: string): string => readFileSync(join(path, 'memory.max'), 'latin1');

test('places an idle guest and its shared limits below the idle cgroup, also for a restarted agent', () => {
  const cgroups = new Cgroups();
  const limits = cgroups.limitsAt(writeHomeLimit('user.slice', 'memory.max', '4000\n')) ?? {};
  cgroups.markIdle(FIRST);
  for (const name of [FIRST, SECOND]) {
    cgroups.enableAccounting(name, limits);
    cgroups.make(name);
  }
  cgroups.markIdle(SECOND); // too late
  for (const view of [cgroups, new Cgroups()]) {
    expect([FIRST, SECOND].map((name) => dirname(dirname(view.path(name))))).toEqual([
      join(mount, 'krg-idle/krg/guests'),
      join(mount, 'krg/guests'),
    ]);
    expect(view.childNames('guests').sort()).toEqual(['65601.1', '65602.1']);
  }
});

test('nests guests under the shared limits of their slice and their service', () => {
  const slice = writeHomeLimit('user.slice', 'memory.max', '4000\n');
  const service = writeHomeLimit('user.slice/job.service', 'memory.max', '1000\n');
  const cgroups = new Cgroups();
  const guests = [
    [FIRST, service],
    [SECOND, service],
    [THIRD, slice],
  ] as const;
  for (const [name, cgroup] of guests) {
    const limits = cgroups.limitsAt(cgroup) ?? {};
    cgroups.enableAccounting(name, limits);
    cgroups.make(`${name}/none`);
    cgroups.applyLimits(name, limits);
  }
  const [first, second, third] = guests.map(([name]) => dirname(cgroups.path(name)));
  expect([second, dirname(first ?? '')]).toEqual([first, third]);
  expect([readMemoryMax(first ?? ''), readMemoryMax(third ?? '')]).toEqual(['1000', '4000']);
  expect(cgroups.childNames('guests').sort()).toEqual(guests.map(([name]) => name.replace('guests/', '')));
  // as after an agent restart
  expect(new Cgroups().path(`${SECOND}/none`)).toBe(cgroups.path(`${SECOND}/none`));
});

test('raises a shared memory limit for an incoming guest, and restores the limit if the guest does not arrive', () => {
  const slice = writeHomeLimit('user.slice', 'memory.max', '1000\n');
  const cgroups = new Cgroups();
  const limits = cgroups.limitsAt(slice) ?? {};
  cgroups.enableAccounting(FIRST, limits);
  cgroups.applyLimits(FIRST, limits);
  const sharedCgroup = dirname(cgroups.path(FIRST));
  writeFileSync(join(sharedCgroup, 'memory.current'), '900');
  cgroups.enableAccounting(SECOND, limits, 300);
  expect(readMemoryMax(sharedCgroup)).toBe('1200');
  cgroups.enableAccounting(THIRD, limits, 5000);
  cgroups.removeWithChildren(THIRD);
  expect(readMemoryMax(sharedCgroup)).toBe('1300'); // the second guest is still expected
  cgroups.applyLimits(FIRST, limits);
  expect(readMemoryMax(sharedCgroup)).toBe('1200');
  cgroups.removeWithChildren(SECOND);
  expect(readMemoryMax(sharedCgroup)).toBe('1000');
});

test('removes the shared limit when the limit is removed on the home node', () => {
  const slice = writeHomeLimit('user.slice', 'memory.max', '1000\n');
  const cgroups = new Cgroups();
  const limits = cgroups.limitsAt(slice) ?? {};
  cgroups.enableAccounting(FIRST, limits);
  cgroups.make(FIRST);
  cgroups.applyLimits(FIRST, limits);
  cgroups.applyLimits(FIRST, {});
  expect(readMemoryMax(dirname(cgroups.path(FIRST)))).toBe('max');
});

test("lets the tasks of one service share a limit, and keeps an older task from undoing the limit's change", () => {
  const cgroups = new Cgroups();
  const [older = {}, newer = {}] = ['8000', '1000'].map((bytes) =>
    cgroups.limitsAt(writeHomeLimit('job.service', 'memory.max', bytes)),
  );
  const paths = [newer, newer, older].map((limits) => cgroups.makeTaskCgroup(1, limits, false));
  expect(paths[0]).toBe(paths[1]);
  expect(paths.map((path) => readMemoryMax(dirname(path)))).toEqual(['1000', '1000', '8000']);
  expect(cgroups.taskCgroupAround(join(paths[0] ?? '', 'record'))).toBe(paths[0]);
});
