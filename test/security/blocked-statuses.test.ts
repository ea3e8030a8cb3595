// A process that maps a stalled FUSE file and executes programs in a loop can block every reader of its status. The
// race needs two CPUs and 65,536 groups, so these tests replace the addon with one whose readers fail.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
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

test('does not read a status itself that has blocked its readers', () => {
  const status = readStatusWith((_directory, path, _kind, buffer) => {
    buffer.writeInt32LE(0);
    return !path.endsWith('/status');
  });
  expect(status).toMatch(/^Name:\t\?\n[^]*^NoNewPrivs:\t1$/m);
});

test('reads a status itself if no reader can start', () => {
  expect(readStatusWith(() => false)).toMatch(/^Name:\tsleep\n/);
});
