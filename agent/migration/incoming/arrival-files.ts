// Where a unit that is to come will find its files: on this node itself if its home has the same, else in a room.
import { ok, type HomeFiles__Output, type Result, type UnitDescription__Output } from '../../../proto';
import { homeNode } from '../../../proto/pid';
import { refuse } from '../../../proto/errors';
import { numeric } from '../../cluster/numeric-address';
import type { EntrustedFile } from '../../criu/image-entrusted';
import type { RoomRecord } from '../../daemon/record-store';
import { readMounts } from '../../linux/proc/proc';
import { fetchFiles } from '../../rooms/fetch-files';
import { sharedFiles, visibleMounts } from '../../rooms/shared-files';
import type { Machine } from '../../units/machine';
import { checkArrival, checkOwnFiles } from './arrival-checks';

export interface ArrivalFiles {
  /** Undefined: this node's own are its home's, and it needs nothing else of that. */
  readonly room: RoomRecord | undefined;
  /** Mount points of what this node has itself, in a room. */
  readonly shared: readonly string[];
  /** Of those, what root has to open for it. */
  readonly entrusted: readonly EntrustedFile[];
}

/** `wants-files`: it would be taken, and its home has to serve its files. Else why it cannot run here. */
export async function findFiles(
  agent: Machine,
  unit: UnitDescription__Output,
  offered: HomeFiles__Output | null,
): Promise<Result<ArrivalFiles | 'wants-files'>> {
  const refusal = checkArrival(agent, unit);
  if (refusal !== undefined) return { ok: false, error: refusal };
  const shared = offered === null ? 'everything' : await sharedWith(agent, offered);
  if (shared !== 'everything' && offered !== null)
    return offered.port === 0 ? ok('wants-files') : openRoom(agent, unit, offered, shared);
  const own = await checkOwnFiles(agent, unit);
  if (!own.ok) return own;
  if (unit.sockets.length === 0 || offered === null)
    return ok({ room: undefined, shared: [], entrusted: own.value });
  if (offered.port === 0) return ok('wants-files');
  if (offered.networkPort === 0) return refuse('network-proxy-disabled');
  const room = await haveRoom(agent, unit, offered, (address) => agent.rooms.openNetwork(address, offered));
  return room.ok ? ok({ room: room.value, shared: [], entrusted: own.value }) : room;
}

async function openRoom(
  agent: Machine,
  unit: UnitDescription__Output,
  offered: HomeFiles__Output,
  shared: readonly string[],
): Promise<Result<ArrivalFiles>> {
  await agent.criuFeatures.hasLooked; // a room has what CRIU knows by the time it is made, and CRIU finds out nothing there
  const room = await haveRoom(agent, unit, offered, async (address) => {
    const opened = await agent.rooms.open(address, offered, unit.user, shared);
    await fetchFiles(agent, opened, unit.user, unit.resident);
    return opened;
  });
  return room.ok ? ok({ room: room.value, shared, entrusted: [] }) : room;
}

async function haveRoom(
  { peers }: Pick<Machine, 'peers'>,
  unit: UnitDescription__Output,
  offered: HomeFiles__Output,
  open: (address: string) => Promise<RoomRecord>,
): Promise<Result<RoomRecord>> {
  const home = offered.home > 0 ? offered.home : homeNode(unit.unit?.pid ?? 0);
  const address = peers.nodes.find(({ id }) => id === home)?.address;
  if (address === undefined) return refuse('home-node-unknown', { home: home ?? 0 });
  try {
    return ok(await open(await numeric(address)));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    return refuse('home-connection-failed', { address, error: why });
  }
}

async function sharedWith(
  { files }: Pick<Machine, 'files'>,
  home: HomeFiles__Output,
): Promise<'everything' | readonly string[]> {
  return sharedFiles(home, { kernel: await files.kernel(), mounts: visibleMounts(readMounts('self')) });
}
