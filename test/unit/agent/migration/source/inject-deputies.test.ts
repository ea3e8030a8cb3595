// Tests the injection of deputies, the relay programs that replace the processes of a migrated tree on the
// home node: their channels, their names, and the processes that hold their memory during post-copy.
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cgroups } from '../../../../../agent/platform/linux/cgroups';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import { injectArguments, injectDeputies } from '../../../../../agent/migration/source/inject-deputies';
import { NativeSockets } from '../../../../../agent/platform/native/native-sockets';
import { deputyChannels, encodeDeputyPlan } from '../../../../../agent/platform/native/deputy-plan';
import type { AgentContext } from '../../../../../agent/context';
import type { ChannelPlan } from '../../../../../agent/platform/native/channel';

test('gives each deputy the channels of its own descriptors, and the name and arguments of the original', () => {
  const channel = (id: number, pid: number): ChannelPlan => ({
    id,
    pid,
    fd: id + 1,
    kind: 'pipe',
    direction: 'out',
    key: 'pipe:[1]',
    restoreKey: 'pipe:[1]',
    path: '',
    shared: id === 2,
  });
  const channels = [channel(0, 65602), channel(1, 65603), channel(2, 65603)];
  expect(deputyChannels(channels, 65603)).toEqual([
    { id: 1, kind: 'pipe', direction: 'out', fd: 2, isShared: false },
    { id: 2, kind: 'pipe', direction: 'out', fd: 3, isShared: true },
  ]);
  const member = {
    pid: 65602,
    outerPid: 65602,
    startTicks: 77,
    owner: { uid: 1000, gid: 100 },
    comm: 'a (b) c',
    args: ['awk', '1'],
    dumpedSignals: [2, 15],
    wasStopped: true,
    keptFds: [3, 9],
    privateResources: ['IPC' as const],
  };
  const plan = encodeDeputyPlan({
    pid: 65602,
    name: 'a (b) c',
    channels: [{ id: 0, kind: 'pipe', direction: 'out', fd: 1, isShared: false }],
    keptFds: [3, 9],
    dumpedSignals: [2, 15],
    hasPrivateTerminal: false,
    hasPrivateIpc: true,
    representsGroup: false,
  });
  const deputy = '/n/krg-deputy';
  expect(
    injectArguments(member, { procs: '/c/cgroup.procs', finalProcs: '/d/cgroup.procs' }, deputy, channels),
  ).toEqual([
    '--pid',
    '65602',
    '--start',
    '77',
    '--owner',
    '1000:100',
    '--procs',
    '/c/cgroup.procs',
    '--stay',
    '/d/cgroup.procs',
    '--stopped',
    '--exec',
    '/n/krg-deputy',
    '--env',
    `KRG_DEPUTY_PLAN=${plan}`,
    '--env',
    'KRG_ADDRESS',
    '--',
    'awk',
    '1',
  ]);
});

test("logs the injector's warning, and records the memory holder so that a restarted agent finds the holder", async () => {
  const scratch = mkdtempSync(join(tmpdir(), 'krg-inject-'));
  const original = spawn('sleep', ['60']);
  const outerPid = original.pid ?? 0;
  try {
    // The fake injector kills the original, and reports the test process as the memory holder. The fake waits
    // until the original is gone, because the agent injects again while the original still exists.
    const injector = `#!/bin/sh\nkill -9 $2; while [ -e /proc/$2 ]; do sleep 0.01; done; echo late >&2; echo ${process.pid}\n`;
    writeFileSync(join(scratch, 'injector'), injector, { mode: 0o755 });
    const cgroups = {
      path: (name: string) => join(scratch, name),
      make: () => undefined,
      restoreOrigin: (path: string) => path,
      isUserControlled: () => false,
      isFrozenOrUnderFrozen: () => false,
    } as unknown as Cgroups;
    const paths = { run: scratch, state: scratch };
    const frozen = new FrozenTrees(paths, cgroups);
    const member = {
      pid: 7,
      outerPid,
      startTicks: readStat(outerPid)?.startTicks ?? 0,
      comm: 'sleep',
      owner: { uid: 0, gid: 0 },
    };
    const tree = frozen.register({
      pid: 7,
      comm: 'sleep',
      generation: 0,
      migrationId: 1,
      target: 2,
      isOriginal: true,
      processes: [
        { ...member, args: [], dumpedSignals: [], keptFds: [], privateResources: [], isLazy: true },
      ],
      channels: [],
      data: { id: '', target: 2, token: '' },
      isPostcopy: true,
      origins: {},
    });
    const failpoints = { command: () => [join(scratch, 'injector')] };
    const nativeSockets = new NativeSockets(scratch, scratch);
    const log = { warn: jest.fn() };
    const agent = {
      cgroups,
      nativeDirectory: scratch,
      nativeSockets,
      failpoints,
      log,
    } as unknown as AgentContext;
    expect(await injectDeputies(agent, frozen, tree, true)).toBeUndefined();
    expect(log.warn).toHaveBeenCalledWith({ pid: 7, warning: 'late' }, expect.any(String));
    const restarted = new FrozenTrees(paths, cgroups);
    restarted.adopt();
    const startTicks = readStat(process.pid)?.startTicks;
    expect(restarted.get(7)?.record.memoryHolders).toEqual([
      { pid: 7, outerPid: process.pid, startTicks, uid: 0 },
    ]);
  } finally {
    original.kill('SIGKILL');
    rmSync(scratch, { recursive: true });
  }
});
