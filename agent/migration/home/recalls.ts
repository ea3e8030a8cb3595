// Brings a process tree back to its home node at the request of the tree's file server. The server asks when a
// local process opens a file that the tree has mapped writable (native/sandbox/homefs/home/recalls.h), and when the
// tree is about to use a named pipe, a Unix socket or a directory lock (native/sandbox/homefs/home/special-files.h).
import { setTimeout as delay } from 'node:timers/promises';
import type { Refusal } from '../../../proto';
import type { AgentContext } from '../../context';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';

const MAPPING_REASON = 'a process on the home node has opened a file that the process has mapped writable';
const SPECIAL_FILE_REASON =
  'the process uses a named pipe or a Unix socket, locks a directory, calls chroot, or creates a mount namespace';
// Transient refusals. The server keeps the tree waiting, and asks again.
const TEMPORARY_CODES: ReadonlySet<string | undefined> = new Set([
  'connect-in-progress',
  'exited-during-preflight',
  'file-just-replaced',
  'lock-transfer-in-progress',
  'memory-maps-unreadable',
  'migration-in-progress',
  'other-process-unreadable',
  'post-copy-in-progress',
  'relative-migrating',
  'restore-in-progress',
  'socket-just-opened',
  'stalled-in-execve',
  'still-frozen',
]);
// Each attempt can freeze the tree, so repeated opens must not cause back-to-back attempts.
const REFUSAL_COOLDOWN_MS = 1000;
const MAX_TREES = 16; // per request, as in native/sandbox/homefs/home/recalls.c

type Migrate = (pid: number, target: string, reason: string) => Promise<Refusal | undefined>;

/** Serves the recall requests of this node's file servers. A server can recall only the trees that it serves. */
export function serveRecalls(
  { fileServers, remoteTrees, log }: Pick<AgentContext, 'fileServers' | 'remoteTrees' | 'log'>,
  migrate: Migrate,
): void {
  // The results of `recall` for the trees that are migrating or in their cooldown.
  const verdicts = new Map<number, boolean>();
  // Resolves with false if the tree cannot return. A server repeats its request for as long as a tree waits.
  const recall = async (server: number, pid: number, reason: string): Promise<boolean> => {
    const verdict = remoteTrees.get(pid)?.record.fileServer === server ? verdicts.get(pid) : false;
    if (verdict !== undefined) return verdict;
    verdicts.set(pid, true);
    const refusal = await migrate(pid, 'home', reason).finally(() => verdicts.delete(pid));
    if (refusal === undefined) return true;
    log.info({ pid, reason: refusal.message }, 'cannot recall a process tree');
    const mayReturn = TEMPORARY_CODES.has(refusal.code);
    verdicts.set(pid, mayReturn);
    void delay(REFUSAL_COOLDOWN_MS, undefined, { ref: false }).then(() => verdicts.delete(pid));
    return mayReturn;
  };
  const handle = async (
    ...[{ number, link }, payload]: Parameters<typeof fileServers.onRecall>
  ): Promise<void> => {
    const { pids, usesSpecialFile } = decodeControl('Recall', payload);
    if (pids.length > MAX_TREES) throw new Error(`the request names more than ${MAX_TREES} trees`);
    const reason = usesSpecialFile ? SPECIAL_FILE_REASON : MAPPING_REASON;
    await Promise.all(
      pids.map(async (pid) => {
        if (!(await recall(number, pid, reason)) && usesSpecialFile)
          link.send(FRAME.recallRefused, encodeControl('Recall', { pids: [pid] }));
      }),
    );
  };
  fileServers.onRecall = (server, payload) =>
    void handle(server, payload).catch((error: unknown) =>
      log.warn({ server: server.number, error: String(error) }, 'cannot serve a recall request'),
    );
}
