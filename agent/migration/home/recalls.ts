// Brings a process tree back to its home node when a local process opens a file that the tree has mapped
// writable. Such a file belongs to one node at a time, and the home node has priority. The file server detects
// the local process; see native/homefs/home/recalls.h.
import { setTimeout as delay } from 'node:timers/promises';
import type { Refusal } from '../../../proto';
import type { AgentContext } from '../../context';
import { decodeControl } from '../../platform/native/control';

const REASON = 'a process on the home node has opened a file that the process has mapped writable';
// Each attempt can freeze the tree, so repeated opens must not cause back-to-back attempts.
const REFUSAL_COOLDOWN_MS = 1000;

type Migrate = (pid: number, target: string, reason: string) => Promise<Refusal | undefined>;

/** Serves the recall requests of this node's file servers. A server can recall only the trees that it serves. */
export function serveRecalls(
  { fileServers, remoteTrees, log }: Pick<AgentContext, 'fileServers' | 'remoteTrees' | 'log'>,
  migrate: Migrate,
): void {
  const pending = new Set<number>();
  const recall = async (server: number, pid: number): Promise<void> => {
    if (pending.has(pid) || remoteTrees.get(pid)?.record.fileServer !== server) return;
    pending.add(pid);
    try {
      const refusal = await migrate(pid, 'home', REASON);
      if (refusal === undefined) return;
      log.info({ pid, reason: refusal.message }, 'cannot recall a process tree');
      await delay(REFUSAL_COOLDOWN_MS, undefined, { ref: false });
    } finally {
      pending.delete(pid);
    }
  };
  const handle = async (server: number, payload: Buffer): Promise<void> => {
    await Promise.all(decodeControl('Recall', payload).pids.map((pid) => recall(server, pid)));
  };
  fileServers.onRecall = (server, payload) =>
    void handle(server, payload).catch((error: unknown) =>
      log.warn({ server, error: String(error) }, 'cannot serve a recall request'),
    );
}
