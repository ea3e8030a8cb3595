// Tests when the home node restarts a lost job that shares its file server with another process tree. The
// restart fences the server, which would fail the other tree's file operations.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';

const UNUSED_PID = 2 ** 22; // above every PID, so that the loss of a tree kills no process

let directory: string;
let remoteTrees: RemoteTrees;
const tryRestart = jest.fn(() => true);

beforeEach(() => {
  tryRestart.mockClear();
  directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
  const [unused, peers] = [{} as never, { name: () => 'n2' } as never];
  const limits = { remote_timeout_s: 60 };
  remoteTrees = new RemoteTrees(
    directory,
    unused,
    () => false,
    unused,
    peers,
    limits,
    unused,
    unused,
    tryRestart,
  );
});

afterEach(() => rmSync(directory, { recursive: true }));

function addTree(index: number, fileServer: number, isJob: boolean): RemoteTree {
  const pid = UNUSED_PID + index;
  const checkpoint = isJob ? { survives: true } : undefined;
  return remoteTrees.commit({
    pid,
    pids: [pid],
    generation: 1,
    channels: [],
    fileServer,
    checkpoint,
  } as never);
}

test('restarts a job regardless of the trees on other file servers', () => {
  addTree(1, 2, false);
  addTree(2, 1, true).emit('gone', 'silence');
  expect(tryRestart).toHaveBeenCalledTimes(1);
});

test('delays the restart until no other tree on the file server may be running', () => {
  const [neighbor, job] = [addTree(1, 1, false), addTree(2, 1, true)];
  job.emit('gone', 'silence');
  expect(tryRestart).not.toHaveBeenCalled();
  expect(job.describeOutage()).toContain(`shares a sandbox with ${neighbor.record.pid}`);
  remoteTrees.commit({ ...neighbor.record, pids: [] });
  job.emit('gone', 'silence');
  expect(tryRestart).toHaveBeenCalledTimes(1);
});

test('does not let two lost jobs wait for each other', () => {
  const jobs = [addTree(1, 1, true), addTree(2, 1, true)];
  for (const job of [...jobs, ...jobs]) job.emit('gone', 'silence');
  expect(tryRestart).toHaveBeenCalledTimes(3);
});
