// Waits until a file server has closed the files that a tree had open for writing. The remote kernel sends
// FUSE_RELEASE asynchronously, so the server closes those files some time after the tree's processes have ended.
// Until then, `execve` of such a file fails with ETXTBSY on the home node.
import { setTimeout as pause } from 'node:timers/promises';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import { FRAME, type Frame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';

// The wait is part of the downtime, and a process that the tree has left behind can keep a file open forever.
const TIMEOUT_MS = 500;
const POLL_INTERVAL_MS = 2;

/** Resolves when the server has no such file of the tree `pid`, has exited, or after 500 ms. Never rejects. */
export async function awaitClosedWriters(server: NativeLink, pid: number): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  while (performance.now() < deadlineMs && (await countWriters(server, pid).catch(() => 0)) > 0)
    await pause(POLL_INTERVAL_MS);
}

async function countWriters(server: NativeLink, pid: number): Promise<number> {
  const isReply = ({ type, payload }: Frame): boolean =>
    type === FRAME.treeWriters && decodeControl('TreeWriters', payload).pid === pid;
  const reply = server.until(isReply, TIMEOUT_MS);
  server.send(FRAME.treeWriters, encodeControl('TreeWriters', { pid }));
  return decodeControl('TreeWriters', (await reply).payload).count ?? 0;
}
