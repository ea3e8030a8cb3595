// A unit that is taken from its last save, for the node on which it ran has died: this node, its home, has that on
// disk and sends it as a source sends what it has dumped.
import type { DumpReply__Output, PrepareReply__Output, UnitDescription__Output } from '../../../proto';
import { legacyRefusal, refusal, RefusalError } from '../../../proto/errors';
import type { MovePlan } from '../../../scheduler/handoff/home-record';
import { damagedText, findDamaged } from '../../criu/checksums';
import { removeCopy, unpackedCopy } from '../../criu/packed-memory';
import { roundDirectory, roundsIn } from '../../criu/pre-dump-rounds';
import { replyOf } from '../../cluster/peer-client';
import type { SavedRecord, StreamPlace } from '../../daemon/record-store';
import { toldName } from '../../linux/user-names';
import { FRAME } from '../../native/frames';
import { pagesId } from '../../native/native-link';
import type { Pages } from '../../native/pages-link';
import type { MarkedProgram } from '../../rooms/file-servers';
import type { Machine } from '../../units/machine';
import { connectSender } from '../data-link';
import { sendRound } from '../round-transfer';
import { readUnitFiles } from '../unit-manifest';
import { cutBack } from './appended-files';
import type { MoveSource } from './move-source';
import { makeOpenFiles } from './open-files';

const IMAGES_LIMIT_MS = 300_000;

type Data = NonNullable<PrepareReply__Output['data']>;

export class SavedUnit implements MoveSource {
  readonly node: number;
  readonly streams: readonly StreamPlace[];

  constructor(
    private readonly agent: Machine,
    private readonly plan: MovePlan,
    private readonly saved: SavedRecord,
  ) {
    this.node = agent.peers.self.id;
    this.streams = saved.streams;
  }

  async describe(): Promise<UnitDescription__Output> {
    const { awayUnits, peers } = this.agent;
    const { directory } = this.saved;
    const description = this.read();
    const damaged = await findDamaged(directory);
    if (damaged !== undefined)
      throw new RefusalError(legacyRefusal('failed', damagedText(directory, damaged)));
    const unit = awayUnits.get(this.plan.before.pid);
    if (unit?.isJoined === true)
      throw new RefusalError(refusal('remote-node-returned', { node: peers.name(unit.record.node) }));
    unit?.suspend(); // it may be back from now on, and the program must not run there
    await this.keepOut(); // first: a host that is back would get the server of its files that it had
    const members = description.members.map((member) => ({ ...member, userName: toldName(member.uid) }));
    return { ...description, unit: this.plan.before, members };
  }

  private read(): UnitDescription__Output {
    const { directory } = this.saved;
    try {
      return readUnitFiles(directory).description;
    } catch {
      throw new RefusalError(refusal('checkpoint-missing', { path: directory }));
    }
  }

  expect(): void {
    // it lies there
  }

  async dump(target: number, { data }: PrepareReply__Output): Promise<DumpReply__Output> {
    if (data === null) throw new RefusalError(refusal('no-image-endpoint'));
    const { after, before } = this.plan;
    const { directory } = this.saved;
    const description = this.read();
    const { fileServer } = this.agent.awayUnits.get(before.pid)?.record ?? {};
    for (const left of fileServer === undefined ? await cutBack(this.agent, directory) : [])
      this.agent.journal.add('note', `${after.pid}: ${left}`, before);
    await makeOpenFiles(this.agent, directory, description.user);
    const images = await unpackedCopy(directory);
    try {
      await this.send(images, target, data);
    } finally {
      await removeCopy(images);
    }
    const { members, channels, ppid, limits } = description;
    const modeReason = `from what was saved as version ${this.saved.version}`;
    return { refusal: null, members, channels, ppid, limits, steps: [], mode: 'copy', modeReason };
  }

  // First what they build on.
  private async send(images: string, target: number, data: Data): Promise<void> {
    const { after } = this.plan;
    for (const round of roundsIn(images)) {
      const from = roundDirectory(images, round);
      const refusal = await sendRound(this.agent.peers, target, after, from, round);
      if (refusal !== undefined) throw new RefusalError(refusal);
    }
    const pages = await connectSender(this.agent, { id: pagesId(after), target, ...data });
    try {
      pages.send(FRAME.images, [`directory=${images}`, 'phase=end']);
      const arrived = this.agent.peers.ask(target, 'Arrived', after, IMAGES_LIMIT_MS);
      replyOf(await Promise.race([arrived, givenUp(pages)]));
    } finally {
      pages.end();
    }
  }

  // What is left on the host that was given up changes no file here any more. Where others of this home are still heard
  // from there, it was that host that said that the unit is gone.
  private async keepOut(): Promise<void> {
    const { awayUnits, fileServers, journal } = this.agent;
    const { before } = this.plan;
    const number = awayUnits.get(before.pid)?.record.fileServer;
    const units = awayUnits.all().filter(({ record }) => record.fileServer === number);
    const isGivenUp = number !== undefined && !units.some((unit) => unit.isJoined);
    if (isGivenUp) awayUnits.giveUp(units);
    const lost = units.flatMap(({ record }) => markOf(record.pid, record.saved, number) ?? []);
    const cut = isGivenUp ? await fileServers.cut(number, lost, before.pid) : 0;
    const mixed = cut + (await this.undoElsewhere(isGivenUp ? number : undefined));
    const why = 'others have changed them as well, there were too many, or it ran at home meanwhile';
    if (mixed > 0)
      journal.add(
        'note',
        `${before.pid}: some of its changes to files since it was saved are not undone: ${why}`,
        before,
      );
  }

  // What it has done by way of other servers since it was saved, the last one first. Resolves with how much is left.
  private async undoElsewhere(done: number | undefined): Promise<number> {
    const { served } = this.saved;
    const servers = served.map(({ server }) => server);
    let left = 0;
    for (const server of new Set([...servers].reverse())) {
      const program = markOf(this.plan.before.pid, this.saved, server);
      if (server === done || program === undefined) continue;
      const next = served[servers.lastIndexOf(server) + 1];
      left += await this.agent.fileServers.undo(server, program, next?.mark); // marks are times
    }
    return left;
  }

  // The next attempt finds it as it is, and is only made for a unit whose host is looked after.
  thaw(): Promise<void> {
    this.agent.awayUnits.get(this.plan.before.pid)?.resume();
    return Promise.resolve();
  }

  discard(): Promise<void> {
    return Promise.resolve(); // a host that comes back asks this home, and ends what it has of it
  }
}

// Since when a program has had its files from this server, as far as that was after its save.
function markOf(pid: number, saved: SavedRecord | undefined, server?: number): MarkedProgram | undefined {
  const since = saved?.served.find((one) => one.server === server);
  return since && { pid, mark: since.mark };
}

function givenUp(pages: Pages): Promise<never> {
  return new Promise((_, reject) => pages.onFailure((sentence) => reject(new Error(sentence))));
}
