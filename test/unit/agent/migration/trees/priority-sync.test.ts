// Tests that a change to the priority of a deputy (the stand-in for a migrated process on its home node)
// reaches the remote node, even if the change precedes the first poll. A real process acts as the deputy.
import { spawn } from 'node:child_process';
import { setPriority } from 'node:os';
import type { RootAgentContext } from '../../../../../agent/root-context';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { PrioritySync } from '../../../../../agent/migration/trees/priority-sync';
import type { HomeRecord } from '../../../../../agent/platform/daemon/record-store';

const REMOTE_NODE = 2;

test('sends a priority that was set before the first poll exactly once', async () => {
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
