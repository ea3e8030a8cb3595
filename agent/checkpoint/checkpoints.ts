// Saves programs to disk: the home keeps the unit from moving, and the node where it runs freezes it, has
// CRIU write it, and lets it go on.
import { join } from 'node:path';
import {
  homeNode,
  parseAlias,
  legacyRefuse,
  type CheckpointReply,
  type CheckpointReply__Output,
  type CheckpointRequest__Output,
  type Result,
} from '../../proto';
import type { Machine } from '../units/machine';
import { roomIn, type Room } from './disk-room';
import { nextPlace, savedBytes, tidy } from './store';
import { whyMayNotSignal } from '../native/may-signal';
import type { NodeProcess } from '../linux/process-table';
import { membersHere } from '../processes/migration-requests';
import { toMessage } from '../cluster/peer-client';
import { legacyRefusal, failure } from '../../proto/errors';
import { KeyedMutex } from '../daemon/keyed-mutex';
import { fullReason, makeOwnDirectory, removeOwnDirectory } from '../daemon/own-directory';
import { fetchSave, markFiles, sendSave } from './away-saves';
import { isOfJob, jobFileNames } from './rewritten-files';
import { SentSaves } from './sent-saves';
import { UnitWriter, whyTooLarge, type WriterParts } from './unit-writer';

const LIMIT_MS = 600_000; // a disk may be slow; the program stands still for a part of it only

/** Where checkpoints go that nobody named a directory for. */
export function ownDirectory({ config }: Pick<Machine, 'config'>): string {
  return join(config.paths.lib, 'checkpoints');
}

/** What is asked of a program's home, which finds out where it runs. */
type SaveWish = Omit<CheckpointRequest__Output, 'port' | 'token' | 'earlier'>;

export class Checkpoints {
  private readonly writer: UnitWriter;
  private readonly sent: SentSaves;
  private readonly ofUser = new KeyedMutex(); // one after the other, so that each sees what the others take

  constructor(
    private readonly agent: Machine,
    parts: WriterParts,
  ) {
    this.writer = new UnitWriter(agent, parts);
    this.sent = new SentSaves(agent);
  }

  /** Saves a program anywhere in the cluster, by way of its home. */
  async cluster(request: CheckpointRequest__Output): Promise<CheckpointReply> {
    const { peers, table } = this.agent;
    table.refreshRan();
    const home = homeNode(request.pid);
    // One that was started again on another node than its own has nobody else to ask.
    if (home === peers.self.id || table.byPid(request.pid)?.place === 'native') return this.own(request);
    if (home === undefined || parseAlias(request.pid) !== undefined)
      return {
        refusal: toMessage(
          legacyRefusal(
            'cannot-move',
            `${request.pid} cannot be saved: it was started before krg, so its PID is not unique in the cluster`,
          ),
        ),
      };
    if (!peers.nodes.some(({ id }) => id === home))
      return {
        refusal: toMessage(legacyRefusal('not-found', `there is no process ${request.pid} of this cluster`)),
      };
    return this.heard(await peers.ask(home, 'Checkpoint', request, LIMIT_MS));
  }

  /**
   * The same for one whose home is this node. Of a unit that is away any member stands for all. `room`: what there is for
   * it, if that is not for this to find out.
   */
  async own(request: SaveWish, room?: Room): Promise<CheckpointReply> {
    const { agent } = this;
    await agent.awayUnits.births.get(request.pid); // it may have said something before its home is through with that
    const pid = agent.awayUnits.withMember(request.pid)?.record.pid ?? request.pid;
    const members = membersHere(agent, pid);
    if (members.length === 0)
      return { refusal: toMessage(legacyRefusal('not-found', `there is no process ${pid}`)) };
    const forbidden = await whyMayNotSignal(agent, request.actor, members);
    if (forbidden !== undefined) return { refusal: toMessage(forbidden) };
    return this.saveLocked({ ...request, pid }, room);
  }

  // No move of it begins meanwhile.
  private async saveLocked(request: SaveWish, room: Room | undefined): Promise<CheckpointReply> {
    const { awayUnits } = this.agent;
    const { pid } = request;
    await awayUnits.saves.get(pid);
    if (!awayUnits.lock(pid))
      return { refusal: toMessage(legacyRefusal('busy', `${pid} is being moved or saved already`)) };
    const away = awayUnits.get(pid)?.record;
    const wish = { ...request, incarnation: away?.incarnation ?? 0 };
    const saving = this.saveWhereItIs(wish, away?.node, room);
    awayUnits.saves.set(pid, saving);
    try {
      return await saving;
    } finally {
      awayUnits.saves.delete(pid);
      awayUnits.unlock(pid);
    }
  }

  // `node`: undefined: it is not away.
  private async saveWhereItIs(
    request: SaveWish,
    node: number | undefined,
    room: Room | undefined,
  ): Promise<CheckpointReply> {
    const { config, peers } = this.agent;
    const asked = { ...request, port: 0, token: '', earlier: '' };
    // Only a directory that somebody names can be one that both nodes have.
    const isOwn = request.directory === '' || request.directory.startsWith(`${config.paths.lib}/`);
    if (node !== undefined && isOwn) return this.saveAway(asked, node, room);
    if (node === undefined || node === peers.self.id) return this.save(asked, room);
    return this.heard(await peers.ask(node, 'Save', asked, LIMIT_MS));
  }

  // Its host writes it and sends it here.
  private async saveAway(
    request: CheckpointRequest__Output,
    node: number,
    room: Room | undefined,
  ): Promise<CheckpointReply> {
    const { pid, actor } = request;
    const own = request.directory === '' ? ownDirectory(this.agent) : request.directory;
    const uid = actor?.uid === 0 ? undefined : actor?.uid;
    const save = async (): Promise<Result<CheckpointReply>> => {
      const place = await nextPlace(own, pid);
      return place.ok
        ? fetchSave(this.agent, node, request, place.value, room ?? (await this.roomFor(own, uid)))
        : place;
    };
    try {
      const saved = await (uid === undefined ? save() : this.ofUser.runExclusive(uid, save));
      return this.told(request, this.agent.awayUnits.get(pid)?.record.comm ?? '', saved);
    } catch (error) {
      return { refusal: toMessage(failure(`saving ${pid} failed`, error)) };
    }
  }

  private heard(answer: Result<CheckpointReply__Output>): CheckpointReply {
    return answer.ok ? { ...answer.value } : { refusal: toMessage(answer.error) };
  }

  /**
   * The same for one that runs on this node. Whatever goes wrong, it goes on, and nothing is left on disk.
   */
  async save(request: CheckpointRequest__Output, room?: Room): Promise<CheckpointReply> {
    const { agent } = this;
    const { pid } = request;
    try {
      agent.table.refreshRan();
      const root = agent.table.byPid(pid);
      if (root === undefined)
        return { refusal: toMessage(legacyRefusal('not-found', `process ${pid} has ended`)) };
      const obstacle = await this.writer.obstacle(request, root);
      if (obstacle !== undefined) return { refusal: toMessage(obstacle) };
      if (request.port === 0)
        return this.told(request, root.stat.comm, await this.saveInTurn(request, root, room));
      const sent = await this.saveForHome(request, root);
      return sent.ok ? sent.value : { refusal: toMessage(sent.error) };
    } catch (error) {
      return { refusal: toMessage(failure(`saving ${pid} failed`, error)) };
    }
  }

  // Of jobs, which are saved all day long, the journal has what their own list says.
  private told(
    request: CheckpointRequest__Output,
    comm: string,
    saved: Result<CheckpointReply>,
  ): CheckpointReply {
    const { journal } = this.agent;
    const { pid } = request;
    const isAsked = !isOfJob(request);
    if (!saved.ok) {
      if (isAsked) journal.add('refused', `${pid} (${comm}) was not saved: ${saved.error.sentence}`);
      return { refusal: toMessage(saved.error) };
    }
    if (!isAsked) return saved.value;
    const { checkpoint, frozenMs, heldWhy } = saved.value;
    journal.add(
      'note',
      `${pid} (${comm}) was saved as version ${checkpoint?.version ?? 0} in ${checkpoint?.directory ?? ''}, frozen for ${Number(frozenMs).toFixed(0)} ms${heldText(heldWhy)}`,
    );
    return saved.value;
  }

  // It lies in this node's memory until its home has it.
  private async saveForHome(
    request: CheckpointRequest__Output,
    root: NodeProcess,
  ): Promise<Result<CheckpointReply>> {
    const { paths } = this.agent.config;
    const { pid } = request;
    const directory = join(paths.run, 'images', `${pid}.save.out`);
    const full = fullReason(paths, this.writer.memoryOf(root));
    if (full !== undefined) return legacyRefuse('no-room', `${this.agent.peers.self.name} ${full}`);
    removeOwnDirectory(directory);
    makeOwnDirectory(directory);
    const [images = '', complete = '', whole = ''] = ['images', 'complete', 'whole'].map((name) =>
      join(directory, name),
    );
    const place = { version: 0, images, complete, directory: whole };
    try {
      return await this.writer.write(place, request, root, await roomIn(directory, undefined), {
        isApart: false,
        linkEarlier: () => this.sent.take(pid, request.earlier, images),
        markFiles: async () =>
          markFiles(
            this.agent,
            request,
            isOfJob(request) ? await jobFileNames(this.agent, root, images) : undefined,
          ),
        keep: async () => {
          await sendSave(this.agent, request, complete);
          await this.sent.keep(pid, request.token, complete);
        },
      });
    } finally {
      removeOwnDirectory(directory);
    }
  }

  // A user's part of the disk is bounded, but not root's.
  private saveInTurn(
    request: CheckpointRequest__Output,
    root: NodeProcess,
    given: Room | undefined,
  ): Promise<Result<CheckpointReply>> {
    const { directory, actor } = request;
    const own = directory === '' ? ownDirectory(this.agent) : directory;
    const uid = directory === '' ? (actor?.uid ?? 0) : 0;
    const save = async (): Promise<Result<CheckpointReply>> =>
      this.saveIn(own, request, root, (base) => given ?? this.roomFor(base, uid === 0 ? undefined : uid));
    return uid === 0 ? save() : this.ofUser.runExclusive(uid, save);
  }

  private async saveIn(
    base: string,
    request: CheckpointRequest__Output,
    root: NodeProcess,
    roomFor: (base: string) => Room | Promise<Room>,
  ): Promise<Result<CheckpointReply>> {
    const place = await nextPlace(base, request.pid);
    if (!place.ok) return place;
    const room = await roomFor(base);
    const full = whyTooLarge(root, this.writer.memoryOf(root), room);
    const keeper = isOfJob(request) ? this.writer.keeperOfJob(place.value, root, room) : undefined;
    if (full === undefined) return this.writer.write(place.value, request, root, room, keeper);
    await tidy(place.value);
    return { ok: false, error: full };
  }

  private async roomFor(base: string, uid: number | undefined): Promise<Room> {
    const percent = this.agent.config.limits.saved_percent;
    return roomIn(base, uid === undefined ? undefined : { savedBytes: await savedBytes(base, uid), percent });
  }
}

function heldText(why = ''): string {
  return why === '' ? '' : `, since its memory could not be copied while it ran: ${why}`;
}
