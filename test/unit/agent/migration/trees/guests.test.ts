// Tests the cleanup after a guest, a migrated process tree, is killed. A directory imitates the cgroup hierarchy,
// because no real process can be made to outlast SIGKILL for a chosen time.
import { EventEmitter } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Guests } from '../../../../../agent/migration/trees/guests';
import { Cgroups } from '../../../../../agent/platform/linux/cgroups';
import { findCgroup2Mount } from '../../../../../agent/platform/linux/proc/proc';
import { FRAME } from '../../../../../agent/platform/wire/frames';
import { eventually } from '../../../../helpers/eventually';

jest.mock<object>('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  findCgroup2Mount: jest.fn<string, []>(),
}));

const PID = 65_601;
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-guests-'));
  jest.mocked(findCgroup2Mount).mockReturnValue(directory);
});
afterEach(() => {
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

// Registers a guest whose cgroup stays populated until `setPopulated(0)`.
function addGuest() {
  const cgroups = new Cgroups();
  const path = cgroups.make(`guests/${PID}.1`);
  const setPopulated = (count: number): void => {
    writeFileSync(join(path, 'cgroup.procs'), '4194304\n'.repeat(count));
    writeFileSync(join(path, 'cgroup.events'), `populated ${count}\n`);
  };
  setPopulated(1);
  const guests = new Guests(
    directory,
    {} as never,
    cgroups,
    { add: jest.fn() } as never,
    { warn: jest.fn() } as never,
  );
  const shim = Object.assign(new EventEmitter(), { send: jest.fn() });
  const add = (generation: number) =>
    guests.add({ pid: PID, generation, channels: [] } as never, shim as never);
  const removeCgroup = jest.spyOn(cgroups, 'removeWithChildren').mockReturnValue();
  return { guests, guest: add(1), add, shim, setPopulated, removeCgroup };
}

test('dismisses the shim of a killed guest that is slow to exit, and removes the cgroup afterward', async () => {
  const { guests, guest, shim, setPopulated, removeCgroup } = addGuest();
  jest.spyOn(Cgroups, 'kill').mockRejectedValue(new Error('timeout'));
  await guests.kill(guest, 'a test');
  expect(shim.send).toHaveBeenCalledWith(FRAME.quit);
  expect([guests.recordedNames().size, removeCgroup.mock.calls]).toEqual([0, []]);
  setPopulated(0);
  await eventually(() => Promise.resolve(removeCgroup.mock.calls.length), Boolean);
  expect(removeCgroup.mock.calls).toEqual([[`guests/${PID}.1`]]);
});

test('keeps the record of a generation that arrives while the killed generation exits', async () => {
  const { guests, guest, add, setPopulated } = addGuest();
  jest.spyOn(Cgroups, 'kill').mockImplementation(() => {
    setPopulated(0);
    add(2);
    return Promise.resolve();
  });
  await guests.kill(guest, 'a test');
  expect([...guests.recordedNames()]).toEqual([`${PID}.2`]);
});

test("keeps none of a departed tree's large lists in the record of its orphans", () => {
  const { guests, guest, setPopulated } = addGuest();
  Object.assign(guest.record, { channels: ['large'], openDirectories: ['large'], codeAddresses: ['large'] });
  const trackLeftBehind = jest.fn();
  Object.assign(guests, { orphansOf: () => [{ outerPid: 4_194_304 }], trackLeftBehind });
  guests.leaveBehind(guest.record, [PID]);
  setPopulated(0);
  expect(trackLeftBehind).toHaveBeenCalledTimes(1);
  expect(JSON.stringify(trackLeftBehind.mock.calls)).not.toContain('large');
});
