// Tests when the home node considers a process of a remote tree to have exited, or to be lost with its node.
// A deputy is the relay that replaces a migrated process on the home node.
import { spawn } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pino from 'pino';
import type { Peers } from '../../../../../agent/cluster/rpc/peers';
import { awakeMs } from '../../../../../agent/platform/daemon/awake-clock';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';
import { NativeLink } from '../../../../../agent/platform/native/native-link';
import type { NativeSockets } from '../../../../../agent/platform/native/native-sockets';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';
import { scratchDirectory } from '../../../../helpers/scratch';

test('waits for a deputy that is not listening yet or has a broken link, as long as the process exists', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
  const program = join(directory, 'krg-deputy');
  copyFileSync('/bin/sleep', program);
  const deputy = spawn(program, ['60']);
  await new Promise((resolve) => deputy.once('spawn', resolve));
  const pid = deputy.pid ?? 0;
  let deputySocket: Socket | undefined;
  const open = (): Promise<NativeLink> =>
    deputySocket === undefined
      ? Promise.reject(new Error('it does not listen'))
      : Promise.resolve(new NativeLink(deputySocket));
  const record = { pid, pids: [pid], channels: [] } as unknown as HomeRecord;
  const tree = new RemoteTree(
    record,
    { open } as unknown as NativeSockets,
    {} as Peers,
    { remote_timeout_s: 60 },
    pino({ level: 'silent' }),
  );
  const exitedPids: number[] = [];
  tree.on('ended', (member) => exitedPids.push(member));
  try {
    await tree.connectDeputies(() => false);
    await tree.connectDeputies(() => false);
    expect(exitedPids).toEqual([]);
    deputySocket = new Socket();
    await tree.connectDeputies(() => false);
    deputySocket.destroy();
    await new Promise((resolve) => deputySocket?.once('close', resolve));
    expect(exitedPids).toEqual([]);
    deputySocket = undefined;
    deputy.kill('SIGKILL');
    await new Promise((resolve) => deputy.once('exit', resolve));
    await tree.connectDeputies(() => false);
    expect(exitedPids).toEqual([pid]);
  } finally {
    deputy.kill('SIGKILL');
    tree.close();
    rmSync(directory, { recursive: true });
  }
});

test.each([
  ['is declared lost after partition_timeout_s', {}, 3_601_000],
  [
    'is not restarted until a node without a lease has frozen the tree',
    { checkpoint: { survives: true } },
    121_000,
  ],
  [
    'is restarted when the lease has expired',
    { checkpoint: { survives: true }, leasedGeneration: 2 },
    27_000,
  ],
])('a tree on an unresponsive node %s', (_label, recordFields, atMs) => {
  const record = { pid: 7, generation: 2, pids: [], channels: [], ...recordFields } as unknown as HomeRecord;
  const relay = Object.assign(new EventEmitter(), { isMachineReachable: false, close: () => undefined });
  const tree = new RemoteTree(
    record,
    {} as NativeSockets,
    { relay: () => relay, name: () => 'n2' } as unknown as Peers,
    { remote_timeout_s: 60, partition_timeout_s: 3600 },
    pino({ level: 'silent' }),
  );
  let isLost = false;
  tree.on('gone', () => (isLost = true));
  const sinceMs = awakeMs();
  tree.resume();
  tree.checkNodeFailure(sinceMs + atMs - 2_000);
  expect(isLost).toBe(false);
  if (tree.isJob) expect(tree.describeOutage(sinceMs + atMs - 21_000)).toMatch(/checkpoint in 2\d s$/);
  tree.checkNodeFailure(sinceMs + atMs);
  expect(isLost).toBe(true);
  tree.close();
});

test('after a failed restart, the failure timeout applies again only to a new generation', () => {
  const scratch = scratchDirectory();
  const relay = Object.assign(new EventEmitter(), { isMachineReachable: false, close: () => undefined });
  const tryRestart = jest.fn(() => true);
  const unused = {} as never;
  const peers = { relay: () => relay } as never;
  const limits = { remote_timeout_s: 60 };
  const trees = new RemoteTrees(
    scratch.path,
    unused,
    () => false,
    unused,
    peers,
    limits,
    unused,
    unused,
    tryRestart,
  );
  const record = { pid: 7, generation: 2, pids: [], channels: [], checkpoint: { survives: true } };
  const tree = trees.commit(record as never);
  // These are the steps of a restart that cannot roll back the files (checkpoint-source.ts).
  const failRestart = (): void => {
    tree.suspend();
    trees.abandonNode([tree]);
    tree.resume();
  };
  try {
    tree.resume();
    tree.checkNodeFailure(awakeMs() + 121_000);
    expect(tryRestart).toHaveBeenCalledTimes(1);
    failRestart();
    tree.checkNodeFailure(awakeMs());
    expect(tryRestart).toHaveBeenCalledTimes(2);
    trees.commit({ ...tree.record, generation: 3 });
    trees.abandonNode([tree]); // the new node was removed, but may still run the job
    tree.checkNodeFailure(awakeMs());
    expect(tryRestart).toHaveBeenCalledTimes(2);
  } finally {
    trees.close();
    scratch.remove();
  }
});
