// A program that has just left and gets another priority at home before anybody has looked at its deputy:
// here a real process stands for that one.
import { spawn } from 'node:child_process';
import { setPriority } from 'node:os';
import type { RootAgentContext } from '../../../../../agent/root-context';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { PrioritySync } from '../../../../../agent/migration/trees/priority-sync';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';

const REMOTE_NODE = 2;

test('a priority given before the first look is told, once', async () => {
  const deputy = spawn('sleep', ['60']);
  const pid = deputy.pid ?? 0;
  try {
    const sent: unknown[] = [];
    const peers = {
      self: { id: 1 },
      call: (_node: number, _name: 'Renice', request: { pid: number; priority: number }) => {
        sent.push([request.pid, request.priority]);
        return Promise.resolve({ ok: true, value: { refusal: null } });
      },
    };
    const tree = new RemoteTree(
      { pid, pids: [pid], node: REMOTE_NODE, generation: 1 } as unknown as HomeRecord,
      {} as never,
      {} as never,
      peers as never,
      { remote_timeout_s: 60 },
      {} as never,
    );
    const priorities = new PrioritySync({
      remoteTrees: { all: () => [tree] },
      peers,
    } as unknown as RootAgentContext);
    setPriority(pid, 7);
    await priorities.poll();
    await priorities.poll();
    expect(sent).toEqual([[pid, 7]]);
  } finally {
    deputy.kill();
  }
});
