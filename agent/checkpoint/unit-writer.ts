// Writes a program that runs on this node to disk: copies its memory while it runs, freezes it, has CRIU write the rest,
// and lets it go on.
import { dirname } from 'node:path';
import {
  ok,
  type CheckpointReply,
  type CheckpointRequest__Output,
  type Refusal,
  type Result,
} from '../../proto';
import { hasCapability } from '../../proto/capabilities';
import { legacyRefusal, refusal, withContext } from '../../proto/errors';
import type { Machine } from '../units/machine';
import type { CapabilityStore } from '../units/capability-store';
import { Cgroups } from '../linux/cgroups';
import { roomIn, type Room } from './disk-room';
import {
  completeImages,
  FORMAT,
  keep,
  newBytes,
  tidy,
  toCheckpoint,
  type Manifest,
  type Place,
} from './store';
import { descriptorReason } from '../criu/kernel-settings';
import { criuVersion, dumpObstacle } from '../criu/criu';
import { MemoryFailure, type RunningMemory } from '../criu/running-memory';
import { copyRunning } from './copy-running';
import { buildOn, linkEarlier } from './earlier-save';
import { FileCopies, jobFileNames } from './rewritten-files';
import { writtenByOthers } from '../migration/home/appended-files';
import { runDump } from '../migration/outgoing/dump';
import type { SourceOutcome } from '../migration/outgoing/source-outcome';
import { beginFreezing, freezeUnit, frozenMembers, whyNotFrozen } from '../migration/outgoing/freeze-unit';
import { keepingLocks } from '../migration/outgoing/file-locks';
import { leaveLog } from '../migration/outgoing/hand-sockets';
import type { FrozenUnit, FrozenUnits } from '../migration/outgoing/frozen-units';
import type { NodeProcess } from '../linux/process-table';
import { clocksOf } from '../linux/proc/clocks';
import { toldName } from '../linux/user-names';
import { readArgs, readStatus } from '../linux/proc/proc';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import { bytesText } from '../../scheduler/state/quantities';
import { readSocketOptions } from '../migration/socket-options';
import { writeUnitFiles } from '../migration/unit-manifest';
import { StepTimer } from '../daemon/step-timer';
import type { Comparison } from '../preflight/file-identity';
import type { HomeSocket, UnitFacts } from '../preflight/unit-facts';
import { isToService } from '../linux/sockets';
import { readWaits } from '../migration/outgoing/thread-waits';
import { foreignRoom, roomOf } from '../units/unit-room';
import { WarmWorkers } from '../criu/warm-workers';

const DETACH_LIMIT_MS = 10_000;
const COPIES = 2; // of its memory: what it writes to meanwhile is copied again
const COPIES_IN_ONE = 3; // then all is put together
const SAVED_HERE = { keepsNetwork: true, staysHere: true }; // ports and connections need not keep it
const NO_DATA = { id: '', target: 0, port: 0, token: '' };

/** Where a save goes. */
export interface Keeper {
  /** It may come in parts. */
  readonly isApart: boolean;
  /** Puts an earlier one among the images that are to be made, and resolves with the number of its directory; 0: none. */
  readonly linkEarlier: (place: Place) => Promise<number>;
  /** Called when nothing of the program runs any more, which does not go on before it resolves. */
  readonly markFiles?: (manifest: Manifest) => Promise<void>;
  /** Has it survive a loss of power. */
  readonly keep: (place: Place) => Promise<void>;
}

export interface WriterParts {
  readonly frozen: FrozenUnits;
  readonly unitInspector: UnitInspector;
  readonly sourceOutcome: SourceOutcome;
  readonly capabilities: CapabilityStore;
}

export class UnitWriter {
  private readonly warm: WarmWorkers;
  private readonly ownDisk: Keeper = {
    isApart: true,
    linkEarlier: async (place) => (await linkEarlier(place, this.agent.peers.self.name)).round,
    keep,
  };

  constructor(
    private readonly agent: Machine,
    private readonly parts: WriterParts,
  ) {
    this.warm = new WarmWorkers(agent, (pid) => roomOf(agent, agent.table.byPid(pid)));
  }

  /** Everything that can be known before it is frozen. */
  async obstacle(
    { pid, incarnation }: CheckpointRequest__Output,
    root: NodeProcess,
  ): Promise<Refusal | undefined> {
    const {
      agent,
      parts: { capabilities, frozen, unitInspector },
    } = this;
    const who = `${pid} (${root.stat.comm})`;
    const denied = agent.table
      .unitOf(root)
      .find((member) => !hasCapability(capabilities.sets(member).permitted, 'CHECKPOINTABLE'));
    if (denied !== undefined)
      return legacyRefusal(
        'not-permitted',
        `${who} may not be saved: CHECKPOINTABLE was taken from the permitted set of ${denied.pid}`,
      );
    const obstacle = dumpObstacle(agent.config.criu.command);
    if (obstacle !== undefined)
      return legacyRefusal('failed', `${agent.peers.self.name} cannot save ${who}: ${obstacle.sentence}`);
    // SQLite has locks for moments: it is frozen without them
    const facts = await unitInspector.facts(root, { ...SAVED_HERE, ignoresLock: (kind) => kind === 'POSIX' });
    if (foreignRoom(agent, root) !== null)
      return withContext(`${who} cannot be checkpointed`, refusal('checkpoint-foreign-files'));
    return (
      whyNotFrozen(agent, frozen, { pid, incarnation, move: 0 }, root) ??
      whyNot(pid, root, facts, await unitInspector.ownFiles(root, facts))
    );
  }

  /** How many bytes of memory it has to itself. */
  memoryOf(root: NodeProcess): number {
    return this.agent.table
      .unitOf(root)
      .reduce((sum, { hostPid }) => sum + (readStatus(hostPid)?.anonymousBytes ?? 0), 0);
  }

  /** This node's disk for the save of a job, with copies of the files that it reads and writes. */
  keeperOfJob(place: Place, root: NodeProcess, room: Room): Keeper {
    const { agent } = this;
    const { pid } = root;
    const copies = new FileCopies(agent, place, room, (paths) => writtenByOthers(agent, [pid], paths));
    return {
      ...this.ownDisk,
      markFiles: async ({ user }) => copies.take(user, await jobFileNames(agent, root, place.images)),
      keep: async () => {
        await copies.add();
        await keep(place);
      },
    };
  }

  /** Whatever goes wrong, it goes on. Where its memory cannot be copied while it runs, all is written while it stands still. */
  async write(
    place: Place,
    request: CheckpointRequest__Output,
    root: NodeProcess,
    room: Room,
    keeper: Keeper = this.ownDisk,
  ): Promise<Result<CheckpointReply>> {
    const { mostBytes: freeBytes } = await roomIn(dirname(place.directory), undefined);
    const copies = keeper.isApart ? COPIES : COPIES_IN_ONE;
    if (freeBytes < copies * this.memoryOf(root))
      return this.saveAt(place, request, root, room, keeper, 'the disk has no room for it twice');
    try {
      return await this.saveAt(place, request, root, room, keeper);
    } catch (error) {
      if (!(error instanceof MemoryFailure)) throw error;
      return this.saveAt(place, request, root, room, keeper, error.message);
    }
  }

  private async saveAt(
    place: Place,
    request: CheckpointRequest__Output,
    root: NodeProcess,
    room: Room,
    keeper: Keeper,
    heldWhy = '',
  ): Promise<Result<CheckpointReply>> {
    const {
      agent,
      parts: { frozen, sourceOutcome },
    } = this;
    const { pid, incarnation, kill } = request;
    let unit: FrozenUnit | undefined;
    let memory: RunningMemory | undefined;
    try {
      unit = beginFreezing(
        agent,
        frozen,
        { pid, incarnation, move: 0 },
        root,
        { ...NO_DATA, target: agent.peers.self.id },
        place.images,
      );
      const earlier = heldWhy === '' ? await keeper.linkEarlier(place) : 0;
      const copies = { directory: place.images, skipFile: this.warm.skipFile(pid), earlier };
      memory = await copyRunning(agent, root, copies, heldWhy === '');
      this.warm.expect(pid, root.place === 'guest'); // CRIU starts before anything stands still
      await memory.round();
      await memory.look();
      const sinceMs = performance.now();
      const dumped = await this.dump(unit, root, place.version, memory, keeper.markFiles);
      if (!dumped.ok) return dumped;
      let frozenMs = 0;
      await completeImages(place, dumped.value, () => {
        if (!kill && unit !== undefined) sourceOutcome.release(unit);
        if (!kill) unit = undefined;
        frozenMs = performance.now() - sinceMs;
      });
      await agent.failpoints.pass('source-dumped');
      const elsewhereBytes = await memory.complete(keeper);
      buildOn(place.complete, elsewhereBytes > 0 ? Math.max(earlier, 1) : 0);
      const full = whyTooLarge(root, await newBytes(place.complete), room); // files without a name are saved as well
      if (full !== undefined) return { ok: false, error: full };
      await keeper.keep(place);
      if (unit !== undefined) {
        if (!unit.record.native) agent.bodies.get(pid)?.resume(); // its shim tells of its end
        const members = unit.record.members.map(({ hostPid }) => hostPid);
        agent.bodies.leaveBehind({ pid, incarnation }, members); // was not saved, and goes on
        await Cgroups.kill(unit.freezeCgroup);
        frozen.forget(unit);
        unit = undefined;
      }
      return ok({
        checkpoint: await toCheckpoint({ manifest: dumped.value, directory: place.directory }),
        frozenMs,
        heldWhy,
      });
    } finally {
      if (unit !== undefined) sourceOutcome.release(unit);
      this.warm.drop(pid);
      if (memory !== undefined) memory.stop();
      await tidy(place);
    }
  }

  private async dump(
    unit: FrozenUnit,
    root: NodeProcess,
    version: number,
    memory: RunningMemory,
    markFiles: Keeper['markFiles'],
  ): Promise<Result<Manifest>> {
    const {
      agent,
      parts: { frozen, unitInspector },
    } = this;
    const stepTimer = new StepTimer(agent.peers.self.id);
    const { pid } = unit.record;
    await freezeUnit(agent, frozen, unit, root, stepTimer, await keepingLocks(agent, root, null));
    const copied = memory.frozen({ wipes: true });
    copied.catch(() => undefined); // awaited before the dump
    const facts = await unitInspector.facts(root, SAVED_HERE);
    const files = await unitInspector.ownFiles(root, facts);
    const obstacle = whyNot(pid, root, facts, files);
    if (obstacle !== undefined) return { ok: false, error: obstacle };
    await leaveLog(agent, facts);
    const streams = unit.record.native ? undefined : await agent.bodies.get(pid)?.detach(DETACH_LIMIT_MS);
    const threads = await readWaits(
      agent,
      facts.members.map(({ hostPid }) => hostPid),
    );
    frozen.write(unit, { members: frozenMembers(facts, []), channels: facts.channels });
    await agent.failpoints.pass('source-frozen');
    const criu = this.warm.take(pid, root.place === 'guest');
    unit.waits = { threads, atMs: performance.now() };
    const found = {
      waits: threads,
      isLazy: false,
      areSameFiles: false,
      elsewhere: facts.elsewhere,
      going: [],
      locks: [],
      services: new Set(facts.sockets.filter(isToService).map(({ inode }) => inode)),
    };
    await copied;
    // it may wait for files of a home that is gone
    const stop = (ended: number): void => void (ended === pid && criu.stop());
    agent.bodies.on('ended', stop);
    const refusal = await runDump(frozen, unit, root, criu, found, stepTimer).finally(() =>
      agent.bodies.off('ended', stop),
    );
    if (refusal !== undefined) return { ok: false, error: refusal };
    if (!unit.record.native) await this.describe(unit, root, facts, streams);
    const manifest = { ...this.manifestOf(unit, root, facts, version), entrusted: files.entrusted };
    await markFiles?.(manifest); // CRIU has looked at what it has mapped, and so had written home what it had changed there
    return ok(manifest);
  }

  // With that it can be begun again as it would be after a move.
  private async describe(
    { record, directory }: FrozenUnit,
    root: NodeProcess,
    facts: UnitFacts,
    streams: Buffer | undefined,
  ): Promise<void> {
    const description = await this.parts.unitInspector.description(record, root, facts);
    const options = await readSocketOptions(this.agent, facts);
    const sockets = leftBehind(facts);
    writeUnitFiles(
      directory,
      { ...description, sockets, options },
      { mode: 'copy', lazy: [], ahead: 0 },
      streams,
    );
  }

  private manifestOf(unit: FrozenUnit, root: NodeProcess, facts: UnitFacts, version: number): Manifest {
    const { members, channels, user, terminals } = facts;
    const { config, peers } = this.agent;
    const uid = readStatus(root.hostPid)?.uid ?? 0;
    return {
      format: FORMAT,
      pid: unit.record.pid,
      version,
      comm: root.stat.comm,
      command: readArgs(root.hostPid).join(' '),
      timeMs: Date.now(),
      node: peers.self.name,
      uid,
      userName: toldName(uid),
      user,
      ledTerminal: (terminals?.leaders?.length ?? 0) > 0, // it has none of its own
      clocks: clocksOf(root.hostPid),
      criuVersion: criuVersion(config.criu.command) ?? '',
      members: members.map((member) => member.pid),
      capabilities: this.parts.unitInspector.recordsOf(unit.record.pid, facts)(root),
      lost: leftBehind(facts)
        .filter(({ state }) => state === 'lost')
        .map(({ pid, fd }) => ({ pid, fd })),
      channels: channels.map(({ id, kind, direction, fd, restoreKey }) => ({
        id,
        kind,
        direction,
        fd,
        restoreKey,
      })),
    };
  }
}

// Its sockets as they are when it is begun again: ports are heard on, and connections reset.
function leftBehind({ sockets }: Pick<UnitFacts, 'sockets'>): HomeSocket[] {
  return sockets
    .filter((socket) => !isToService(socket))
    .map((socket) =>
      socket.remote === '' || socket.state === 'ping' ? socket : { ...socket, state: 'lost' },
    );
}

/** Why something as large as that is not saved; undefined: there is room. */
export function whyTooLarge(
  { pid, stat }: NodeProcess,
  bytes: number,
  { mostBytes, why }: Room,
): Refusal | undefined {
  return bytes > mostBytes
    ? withContext(
        `${pid} (${stat.comm}) cannot be checkpointed`,
        refusal('checkpoint-too-large', { size: bytesText(bytes), quota: why }),
      )
    : undefined;
}

function whyNot(
  pid: number,
  { stat: { comm } }: NodeProcess,
  { reason, terminals, highestDescriptor }: UnitFacts,
  files: Comparison,
): Refusal | undefined {
  const own = terminals?.own?.[0]?.path;
  const why =
    reason ??
    (own === undefined ? undefined : refusal('checkpoint-owns-terminal', { path: own })) ??
    files.reason ??
    descriptorReason(highestDescriptor);
  return why === undefined ? undefined : withContext(`${pid} (${comm}) cannot be checkpointed`, why);
}
