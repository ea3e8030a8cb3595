// Asks a node to take a program, and offers it the home's files, which most nodes do not have themselves.
import type {
  FileIdentity__Output,
  PrepareReply__Output,
  PrepareRequest,
  Refusal,
  RoomRef,
  UnitDescription__Output,
} from '../../../proto';
import { cannotMigrate, decodeRefusal, refusal, RefusalError, withContext } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/member-names';
import { whyNotToHost } from '../../cluster/hosts';
import { replyOf } from '../../cluster/peer-client';
import { fullReason } from '../../daemon/own-directory';
import type { NodeOwn } from '../../daemon/record-store';
import { socketText } from '../../linux/sockets';
import type { FileUser } from '../../linux/proc/user-rights';
import type { UserFiles } from '../../native/user-files';
import { closedTo, findClosed, nameOf } from '../../preflight/file-identity';
import type { BorrowedServer } from '../../rooms/file-servers';
import { PLACE_LIMIT_MS } from '../../rooms/room-end';
import type { Machine } from '../../units/machine';

const CONSIDER_LIMIT_MS = 5_000; // within the patience of who asks where a program can go
// A room has its host's; only krg's own part of it is there.
const OF_THE_NODE = /^\/run\/(?!krg(\/|$))/;

/** A node that expects the program. */
export interface PreparedTarget {
  readonly reply: PrepareReply__Output;
  /** Where it gets the home's files; undefined: it needs none but its own. The caller gives it back. */
  readonly files: BorrowedServer | undefined;
}

/** A program, and whose files and network it has. */
export interface Whose extends NodeOwn {
  readonly pid: number;
  /** null: root. */
  readonly user: FileUser | null;
}

type Home = Pick<Machine, 'config' | 'files' | 'fileServers' | 'peers'>;

/** Rejects with why the target does not take it. */
export async function prepareTarget(
  agent: Home,
  target: ClusterNode,
  whose: Whose,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { peers } = agent;
  const full = fullReason(agent.config.paths);
  if (full !== undefined)
    throw new RefusalError(
      refusal('node-out-of-disk', { node: `home node ${peers.self.name}`, shortage: full }),
    );
  const room = request.description?.room ?? null;
  checkHost(peers, target, whose, room);
  const { nodeFiles, nodeNetwork } = whose;
  if (!nodeFiles && room === null) return prepareServed(agent, target, whose, request);
  const asked =
    nodeFiles || room === null ? request : await withLentFiles(peers, target, room, nodeNetwork, request);
  return { reply: replyOf(await peers.ask(target.id, 'Prepare', asked, PLACE_LIMIT_MS)), files: undefined };
}

// Whose files it has there is another home, which would have to judge as well.
function checkHost(
  peers: Machine['peers'],
  target: ClusterNode,
  { user }: Whose,
  room: RoomRef | null,
): void {
  const rejection =
    whyNotToHost(peers, target, user === null) ??
    (target.isHost === true && room !== null
      ? refusal('foreign-files-on-untrusted-node', { node: target.name })
      : undefined);
  if (rejection !== undefined) throw new RefusalError(rejection);
}

async function prepareServed(
  agent: Home,
  target: ClusterNode,
  whose: Whose,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { fileServers, peers } = agent;
  const { user } = whose;
  const named = peers.isBelieved(request.source ?? 0) ? (request.description?.files ?? []) : [];
  const borrower = { ...whose, target: target.id, files: named.flatMap(({ path }) => path ?? []) };
  const described = await fileServers.describe();
  const ask = async (server?: BorrowedServer): Promise<PrepareReply__Output> => {
    const { port = 0, token = '', networkPort = 0 } = server ?? {};
    const offered = { ...request, files: { ...described, port, token, networkPort } };
    return replyOf(await peers.ask(target.id, 'Prepare', offered, PLACE_LIMIT_MS));
  };
  const unserved = whyStays(agent, target, user, request);
  const isServed = target.id !== peers.self.id && unserved === undefined;
  let files = isServed ? await fileServers.find(borrower) : undefined;
  if (files === undefined) {
    const reply = await ask();
    if (!reply.wantsFiles) return { reply, files };
    if (unserved !== undefined) throw new RefusalError(unserved);
    files = await fileServers.open(borrower);
  }
  try {
    await checkOpenable(agent.files, user, request, files.hidden);
    return { reply: await ask(files), files };
  } catch (error) {
    files.giveBack();
    throw error;
  }
}

/**
 * The same without anything that would have to be undone: rejects with why the target would not take it, as far as
 * that can be said before its home serves it its files.
 */
export async function considerTarget(
  agent: Home,
  target: ClusterNode,
  whose: Whose,
  request: PrepareRequest,
): Promise<TiesKept> {
  const { config, fileServers, peers } = agent;
  const { user, nodeFiles, nodeNetwork } = whose;
  checkHost(peers, target, whose, request.description?.room ?? null);
  const files = nodeFiles
    ? null
    : { ...(await fileServers.describe()), home: request.description?.room?.home };
  const reply = replyOf(await peers.ask(target.id, 'Consider', { ...request, files }, CONSIDER_LIMIT_MS));
  if (!reply.wantsFiles) return { files: null, network: false };
  const unserved = whyStays(agent, target, user, request);
  if (unserved !== undefined) throw new RefusalError(unserved);
  if (request.description?.room === null)
    await checkOpenable(agent.files, user, request, await fileServers.hidden(user));
  return { files: { shared: [] }, network: config.rooms.network && !nodeNetwork };
}

/** What a program will have of its home on a target. */
export type TiesKept = Pick<PrepareReply__Output, 'files' | 'network'>;

/** Rejects with why a program cannot go where it has less of its home than this. */
export function checkTies(
  target: ClusterNode,
  { lock, members, sockets: [socket], unit }: UnitDescription__Output,
  { files, network }: TiesKept,
): void {
  const { name } = target;
  const why =
    // the nodes that share files do not know of each other's locks
    lock !== '' && files === null
      ? decodeRefusal({ kind: 'cannot-move', code: 'holds-file-lock', sentence: lock })
      : // what it has open stays at home, and it can have that only where it has its home's network
        socket !== undefined && !network
        ? refusal('home-network-unavailable', { socket: socketText(socket), node: name })
        : undefined;
  if (why === undefined) return;
  throw new RefusalError(cannotMigrate(unit?.pid ?? 0, members[0]?.comm ?? '', why));
}

// A child that was born in a room keeps the files that it has there.
async function withLentFiles(
  peers: Machine['peers'],
  target: ClusterNode,
  { id = '', home = 0 }: RoomRef,
  nodeNetwork: boolean,
  request: PrepareRequest,
): Promise<PrepareRequest> {
  const { files, userName } = replyOf(
    await peers.ask(home, 'LendFiles', { room: id, target: target.id, nodeNetwork }, PLACE_LIMIT_MS),
  );
  const uid = request.description?.user?.uid;
  const members = request.description?.members?.map((member) =>
    member.uid === uid ? { ...member, userName } : member,
  );
  return { ...request, description: { ...request.description, members }, files };
}

// Why a program of root's sees no files there but those that both nodes share.
function whyStays(
  { config, peers }: Pick<Machine, 'config' | 'peers'>,
  target: ClusterNode,
  user: FileUser | null,
  { description }: PrepareRequest,
): Refusal | undefined {
  const told = description?.unserved ?? '';
  if (user !== null || (config.rooms.root && told === '')) return undefined;
  return config.rooms.root
    ? refusal('credentials-not-servable', { node: target.name, cause: told })
    : refusal('root-files-not-exported', { node: target.name, homeName: peers.self.name });
}

// What root has opened for a program its user may not open, and so the server does not open it either: open files are
// streams there, without anything else it stays. What is hidden the server does not even find.
async function checkOpenable(
  files: UserFiles,
  user: FileUser | null,
  { description }: PrepareRequest,
  hidden: readonly string[],
): Promise<void> {
  const wanted = (description?.files ?? []) as FileIdentity__Output[];
  const isHidden = ({ path }: FileIdentity__Output): boolean =>
    hidden.some((secret) => `${path}/`.startsWith(`${secret}/`));
  const unseen = wanted.find(isHidden);
  const own = wanted.find(({ path }) => OF_THE_NODE.test(path));
  const named = wanted.filter(({ use }) => !isStream(use));
  const closed = await findClosed(files, user, named);
  const cause =
    (unseen && refusal('file-hidden', { file: nameOf(unseen) })) ??
    (own && refusal('file-node-local', { file: nameOf(own) })) ??
    (closed && closedTo(closed));
  if (cause !== undefined) throw new RefusalError(withContext('cannot migrate', cause));
}

function isStream(use: string): boolean {
  return use === 'read' || use === 'written' || use === 'appended';
}
