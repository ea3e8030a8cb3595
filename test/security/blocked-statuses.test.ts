// A process that maps a stalled FUSE file and executes programs in a loop can block every reader of its status. The
// race needs two CPUs and 65,536 groups, so these tests replace the addon with one whose readers fail.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { treeUser } from '../../agent/platform/linux/proc/credentials';
import {
  loadProcReader,
  readStatusFile,
  type AddonRead,
} from '../../agent/platform/linux/proc/exec-locked-entries';

const sleeper = spawn('sleep', ['600'], { stdio: 'ignore' });
afterAll(() => sleeper.kill());

function readStatusWith(read: AddonRead): string {
  const dlopen = jest
    .spyOn(process, 'dlopen')
    .mockImplementation((module) => Object.assign(module, { exports: read }));
  loadProcReader(join(__dirname, '../../native/build'), jest.fn());
  dlopen.mockRestore();
  return readStatusFile(`/proc/${sleeper.pid}`);
}

const blockStatuses: AddonRead = (_directory, path, _kind, buffer) => {
  buffer.writeInt32LE(0);
  return path.endsWith('/status') ? false : 1;
};

test('does not read a status itself that has blocked its readers', () => {
  expect(readStatusWith(blockStatuses)).toMatch(/^Name:\t\?\n[^]*^NoNewPrivs:\t1$/m);
});

test("grants none of root's rights to a process with UID 0 whose status is unknown", () => {
  const status = readStatusWith(blockStatuses);
  expect(treeUser([status])).toMatchObject({ user: { uid: 65_534 }, reason: expect.anything() });
  expect(status).toMatch(/^CapEff:\t0$/m);
});

test('reads a status itself if no reader can start', () => {
  expect(readStatusWith(() => false)).toMatch(/^Name:\tsleep\n/);
});
