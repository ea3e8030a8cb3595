// Connections and ports of a frozen unit that has them wherever it goes: its home keeps the sockets, and is told who has
// them next.
import { homeNode, type UnitRef } from '../../../proto';
import { refusal, RefusalError, withContext } from '../../../proto/errors';
import { outcomeOf } from '../../cluster/peer-client';
import type { NodeProcess } from '../../linux/process-table';
import type { UnitFacts } from '../../preflight/unit-facts';
import type { Machine } from '../../units/machine';
import { socketWord } from '../socket-word';

const HAND_LIMIT_MS = 12_000;

/**
 * Cuts a frozen unit's connections to the system's log, which CRIU cannot carry. Whoever writes there connects again when
 * he is told that he is not connected: logs are started anew.
 */
export async function leaveLog(
  { files }: Pick<Machine, 'files'>,
  { members, logging }: Pick<UnitFacts, 'members' | 'logging'>,
): Promise<void> {
  const hostPids = new Map(members.map(({ pid, hostPid }) => [pid, hostPid]));
  const words = logging.map(({ pid, fd }) => `${hostPids.get(pid)}:${fd.fd}`);
  if (words.length > 0) await files.run(['disconnect', ...words]);
}

/** Resolves when they can be had at the target. Rejects with why not. */
export async function handSockets(
  agent: Machine,
  root: NodeProcess,
  facts: UnitFacts,
  unit: UnitRef,
): Promise<void> {
  const { members } = facts;
  const sockets = facts.sockets.filter(({ state }) => state !== 'ping');
  if (sockets.length === 0) return;
  const hostPids = new Map(members.map(({ pid, hostPid }) => [pid, hostPid]));
  const wordsFor = (isOwn: boolean): string[] =>
    sockets
      .filter((socket) => socket.isOwn === isOwn)
      .map((socket) => socketWord(hostPids.get(socket.pid), socket));
  const own = wordsFor(true);
  const rooms = wordsFor(false);
  const room = agent.bodies.get(root.pid)?.record.room;
  const handing = async (): Promise<void> => {
    if (own.length > 0) await agent.homeSockets.take(root.pid, own);
    if (room !== undefined && rooms.length > 0) await agent.rooms.leaveSockets(room, root.pid, rooms);
  };
  await handing().catch((error: unknown) => {
    const why = error instanceof Error ? error.message : String(error);
    throw new RefusalError(
      withContext(
        `${root.pid} (${root.stat.comm}) cannot migrate`,
        refusal('socket-transfer-failed', { error: why }),
      ),
    );
  });
  if (rooms.length === 0) return;
  const home = homeNode(root.pid) ?? 0;
  const rejection = outcomeOf(await agent.peers.ask(home, 'HandSockets', unit, HAND_LIMIT_MS));
  if (rejection !== undefined) throw new RefusalError(rejection);
}
