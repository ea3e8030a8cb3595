// Saves a program that is away: the first half of a move whose target is the disk of its home. Its host lets it go on
// as soon as it is written, and then sends it. What comes from there is believed as far as in a move, and no further.
import {
  homeNode,
  ok,
  legacyRefuse,
  type CheckpointReply,
  type CheckpointRequest__Output,
  type Refusal,
  type Result,
  type UnitDescription__Output,
  type UserRights__Output,
} from '../../proto';
import { hasCapability } from '../../proto/capabilities';
import { legacyRefusal, RefusalError } from '../../proto/errors';
import { decodeSets, effectiveSetsFor } from '../../proto/capability-cgroup';
import { outcomeOf } from '../cluster/peer-client';
import type { SavedRecord, ServedSince } from '../daemon/record-store';
import { NO_CLOCKS } from '../linux/proc/clocks';
import { toldName } from '../linux/user-names';
import { closedTo, findClosed } from '../preflight/file-identity';
import { rankLines } from '../criu/user-images';
import { connectSender } from '../migration/data-link';
import { listenForData } from '../migration/incoming/receive-images';
import { writtenByOthers } from '../migration/home/appended-files';
import { judgeWriting, keepOpenFiles, keepServedFiles } from '../migration/home/open-files';
import { fromHost } from '../migration/host-word';
import { readStreams, readUnitFiles, writeUnitFiles } from '../migration/unit-manifest';
import type { ChannelKind, Direction } from '../native/channel';
import { FRAME } from '../native/frames';
import { pagesId } from '../native/native-link';
import { readPlaces } from '../native/stream-places';
import type { AwayUnit } from '../units/away-unit';
import type { Machine } from '../units/machine';
import type { Room } from './disk-room';
import { buildOn, linkEarlier, type Earlier } from './earlier-save';
import { FileCopies, isOfJob, type JobFileNames } from './rewritten-files';
import {
  completeImages,
  FORMAT,
  keep,
  refuseAdded,
  tidy,
  toCheckpoint,
  type Manifest,
  type Place,
} from './store';
import { moreRights } from './user-rights';

const LIMIT_MS = 600_000; // of all: the disk of its home may be slow, and the program runs
const ARRIVED_LIMIT_MS = 5000; // its host has heard that all is here
const MARK_LIMIT_MS = 5000; // the program stands still meanwhile
const COPY_LIMIT_MS = 15_000; // the same, where its home copies files: longer than krg-files may take
const SENT_LIMIT_MS = 500_000;
const NOT_MARKED =
  'its host has not said when it stood still, and so not which changes of its files came later';

/** At its home: has `node` save the program, and resolves when that would survive a loss of power here. */
export async function fetchSave(
  agent: Machine,
  node: number,
  request: CheckpointRequest__Output,
  place: Place,
  room: Room,
): Promise<Result<CheckpointReply>> {
  const { pid, incarnation } = request;
  const { awayUnits } = agent;
  let saved: SavedRecord | undefined;
  let isHostThere = true;
  awayUnits.beginSaving(pid);
  const away = awayUnits.get(pid);
  const atHome = lookAtHome(away); // by now: with `kill` it may have ended when its save comes
  let served: ServedSince[] = [];
  const copies = new FileCopies(agent, place, room, (paths) => writtenByOthers(agent, [pid], paths));
  const takeMark = async (names: JobFileNames): Promise<void> => {
    await agent.failpoints.pass('home-marking');
    if (isOfJob(request)) await copyRewritten(agent, copies, node, atHome, names);
    served = await agent.fileServers.mark(atHome?.fileServer, pid);
  };
  try {
    const unit = { pid, incarnation, move: 0 };
    const { pages, port, token } = await listenForData(agent, unit, node, place.images, room.mostBytes);
    awayUnits.marks.set(token, takeMark);
    try {
      const earlier = await linkEarlier(place, agent.peers.name(node));
      const wish = { ...request, port, token, earlier: earlier.cameBy };
      const answer = await agent.peers.ask(node, 'Save', wish, LIMIT_MS);
      const refusal = outcomeOf(answer);
      isHostThere = refusal?.kind !== 'unreachable';
      if (refusal !== undefined) return { ok: false, error: whyNotSaved(refusal, pages.failure, room) };
      const late = `${agent.peers.name(node)} has not sent all of it`;
      await pages.until(() => pages.hasArrived, ARRIVED_LIMIT_MS, late);
      await agent.failpoints.pass('save-arrived');
      if (atHome?.fileServer !== undefined && served.length === 0) return legacyRefuse('failed', NOT_MARKED);
      const taken = await takeIn(agent, request, atHome, node, place, { ...earlier, cameBy: token }, copies);
      if (!taken.ok) return taken;
      const { description, manifest } = taken.value;
      const { directory, version } = place;
      const streams = readPlaces(readStreams(directory) ?? Buffer.alloc(0));
      const survives = isToSurvive(description);
      saved = { directory, version, survives, streams, served: survives ? served : [] };
      const checkpoint = await toCheckpoint({ manifest, directory });
      const { frozenMs = 0, heldWhy = '' } = answer.ok ? answer.value : {};
      return ok({ checkpoint, frozenMs, heldWhy });
    } finally {
      awayUnits.marks.delete(token);
      pages.end();
    }
  } finally {
    awayUnits.endSaving(pid, saved, isHostThere);
    await copies.close();
    await tidy(place);
  }
}

/** What its home knows itself of a program that is away. */
interface AtHome extends Pick<UnitDescription__Output, 'limits' | 'ppid'> {
  /** Whose rights its deputies have; null: root's. */
  readonly user: UserRights__Output | null;
  readonly fileServer: number | undefined;
}

function lookAtHome(away: AwayUnit | undefined): AtHome | undefined {
  const user = away?.user;
  if (away === undefined || user === undefined) return undefined;
  const { fileServer, ppid } = away.record;
  return { user, fileServer, ppid, limits: (away.record.limits ?? null) as AtHome['limits'] };
}

// On another node it has this one's files only if they are served to it, and its host could name any.
async function copyRewritten(
  agent: Machine,
  copies: FileCopies,
  node: number,
  atHome: AtHome | undefined,
  names: JobFileNames,
): Promise<void> {
  const { user = null, fileServer } = atHome ?? {};
  const namesNone = names.rewritten.length + names.variables.length === 0;
  if (namesNone || node === agent.peers.self.id) return copies.take(user, names);
  if (fileServer !== undefined) await copies.take(user, names, await judgeWriting(agent, user, fileServer));
}

/** What has come from `node` counts from now on; refused when it is not what its home knows. */
export async function takeIn(
  agent: Machine,
  { pid, kill }: CheckpointRequest__Output,
  atHome: AtHome | undefined,
  node: number,
  place: Place,
  { round, cameBy }: Earlier,
  copies?: Pick<FileCopies, 'add'>,
): Promise<Result<{ readonly description: UnitDescription__Output; readonly manifest: Manifest }>> {
  if (atHome === undefined) return legacyRefuse('not-found', `${pid} has ended`);
  const { description: told, ahead } = readUnitFiles(place.images);
  const isBelieved = agent.peers.isBelieved(node);
  const foreign =
    whyNotBelieved(pid, atHome.user, told) ??
    (isBelieved ? undefined : await whyMoreThanUsers(agent, place.images, told));
  if (foreign !== undefined) return legacyRefuse('not-permitted', foreign);
  const description = isBelieved ? told : correct(place.images, atHome);
  const manifest = { ...manifestOf(description, place.version, agent.peers.name(node)), cameBy };
  await refuseAdded(place.images);
  await completeImages(place, manifest);
  buildOn(place.complete, ahead > 0 ? round : 0);
  await copies?.add();
  const gone = await (node === agent.peers.self.id
    ? keepOpenFiles(agent, place.complete, description.user)
    : keepServedFiles(agent, place.complete, description.user, atHome.fileServer));
  if (gone !== undefined && !kill) return legacyRefuse('busy', gone); // one that has ended has no other
  await keep(place);
  return ok({ description, manifest });
}

// The host only hears that the connection broke.
function whyNotSaved(refusal: Refusal, failure: string | undefined, { why }: Room): Refusal {
  return failure?.includes('room') === true ? legacyRefusal('no-room', `${failure}: ${why}`) : refusal;
}

/**
 * On the node where it runs, and stands still: resolves when its home tells later changes of its files from earlier ones,
 * and has copied those of a job.
 */
export async function markFiles(
  { peers }: Pick<Machine, 'peers'>,
  { pid, port, token }: CheckpointRequest__Output,
  names?: JobFileNames,
): Promise<void> {
  const [rewritten, variables] = [[...(names?.rewritten ?? [])], [...(names?.variables ?? [])]];
  const limitMs = rewritten.length === 0 ? MARK_LIMIT_MS : COPY_LIMIT_MS;
  const answer = await peers.ask(
    homeNode(pid) ?? 0,
    'MarkFiles',
    { port, token, rewritten, variables },
    limitMs,
  );
  const refusal = outcomeOf(answer);
  if (refusal === undefined) return;
  const sentence = `${pid} was not saved: its home has not noted how its files are: ${refusal.sentence}`;
  throw new RefusalError(legacyRefusal('busy', sentence));
}

/** On the node where it runs: resolves when its home has these images whole. */
export async function sendSave(
  agent: Machine,
  { pid, incarnation, port, token }: CheckpointRequest__Output,
  directory: string,
): Promise<void> {
  const target = homeNode(pid) ?? 0;
  const id = pagesId({ pid, incarnation, move: 0 });
  const pages = await connectSender(agent, { id, target, port, token });
  try {
    pages.send(FRAME.images, [`directory=${directory}`, 'phase=end']);
    await pages.until(
      () => pages.completion !== undefined || !pages.isLinked,
      SENT_LIMIT_MS,
      'its home has not taken it',
    );
    if (pages.completion === undefined) throw new Error('its home took no more of it');
  } finally {
    pages.end();
  }
}

// Its rights are those that it has here, or fewer: the host may say anything.
function whyNotBelieved(
  pid: number,
  own: UserRights__Output | null,
  { unit, members, user }: UnitDescription__Output,
): string | undefined {
  const isOwn = own === null || hasNoMore({ members, user }, own);
  const areNamed = members.every(
    ({ capabilities }) => capabilities === '' || decodeSets(capabilities) !== undefined,
  );
  return unit?.pid === pid && isOwn && areNamed
    ? undefined
    : `what came is not ${pid} with the rights that it has at home`;
}

// Whoever begins it again believes the images, which are its home's then.
function correct(images: string, home: AtHome): UnitDescription__Output {
  const { description: told, ...plan } = readUnitFiles(images);
  // the next host would be lent any file that it names, and any could be cut back
  const description = { ...fromHost(told, home), ppid: home.ppid, files: [] };
  writeUnitFiles(images, description, plan, undefined);
  return description;
}

// What root has given a program, or opened for it, root would give again when it begins again. A host could name
// anything.
async function whyMoreThanUsers(
  { files }: Pick<Machine, 'files'>,
  images: string,
  { files: open, user }: UnitDescription__Output,
): Promise<string | undefined> {
  const closed = await findClosed(files, user, open);
  if (closed !== undefined) return closedTo(closed).sentence;
  return rankLines(images).length > 0 ? 'it has a priority that only root can give' : undefined;
}

function hasNoMore(
  { members, user }: Pick<UnitDescription__Output, 'members' | 'user'>,
  own: UserRights__Output,
): boolean {
  const isHis = user?.uid === own.uid && members.every(({ uid }) => uid === own.uid);
  return isHis && moreRights(user, own) === undefined;
}

// A job may have moved with who started it.
function isToSurvive({ members }: UnitDescription__Output): boolean {
  return members.some(({ capabilities, pid }) =>
    hasCapability(effectiveSetsFor(capabilities, pid)?.effective ?? 0, 'SURVIVE'),
  );
}

function manifestOf(description: UnitDescription__Output, version: number, node: string): Manifest {
  const { members, channels, sockets, user, terminals, clocks, criuVersion } = description;
  const [root] = members;
  if (root === undefined) throw new Error('nobody was saved');
  const { pid, uid, comm, args, capabilities } = root;
  return {
    format: FORMAT,
    pid,
    version,
    comm,
    command: args.join(' '),
    timeMs: Date.now(),
    node,
    uid,
    userName: toldName(uid),
    user,
    ledTerminal: (terminals?.leaders.length ?? 0) > 0,
    clocks: clocks ?? NO_CLOCKS,
    criuVersion,
    members: members.map((member) => member.pid),
    capabilities,
    lost: sockets
      .filter(({ state }) => state === 'lost')
      .map((socket) => ({ pid: socket.pid, fd: socket.fd })),
    channels: channels
      .filter(({ fd }) => fd >= 0)
      .map(({ id, kind, direction, fd, key }) => ({
        id,
        kind: kind as ChannelKind,
        direction: direction as Direction,
        fd,
        restoreKey: key,
      })),
  };
}
