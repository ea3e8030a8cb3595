// Waits until a file server has closed the files that a tree had open for writing. The remote kernel sends
// FUSE_RELEASE asynchronously, so the server closes those files some time after the tree's processes have ended.
// Until then, `execve` of such a file fails with ETXTBSY on the home node.
import { setTimeout as pause } from 'node:timers/promises';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import { FRAME, type Frame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';

// The wait is part of the downtime, and a process that the tree has left behind can keep a file open forever.
// The limit counts the server's replies, so that the wait grows while the server or the agent gets no CPU.
const MAX_POLLS = 200;
const POLL_INTERVAL_MS = 2;
const TIMEOUT_MS = 3000;

/**
 * Resolves when the server has no such file of the tree `pid`, or has exited. Also resolves after 200 polls, which
 * take about 0.5 s on an idle node, or after 3 s. Never rejects.
 */
export async function awaitClosedWriters(server: NativeLink, pid: number): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  for (let polls = 0; polls < MAX_POLLS && performance.now() < deadlineMs; polls++) {
    if ((await countWriters(server, pid, deadlineMs).catch(() => 0)) === 0) return;
    await pause(POLL_INTERVAL_MS);
  }
}

async function countWriters(server: NativeLink, pid: number, deadlineMs: number): Promise<number> {
  const isReply = ({ type, payload }: Frame): boolean =>
    type === FRAME.treeWriters && decodeControl('TreeWriters', payload).pid === pid;
  const reply = server.until(isReply, Math.ceil(deadlineMs - performance.now()));
  server.send(FRAME.treeWriters, encodeControl('TreeWriters', { pid }));
  return decodeControl('TreeWriters', (await reply).payload).count ?? 0;
}
