// Where a move takes a unit from, as its home asks for it: the node on which it runs.
import type {
  DescribeReply__Output,
  DumpReply__Output,
  PrepareReply__Output,
  Result,
  UnitDescription__Output,
} from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import type { MovePlan } from '../../../scheduler/handoff/home-record';
import { outcomeOf, replyOf } from '../../cluster/peer-client';
import { toldName } from '../../linux/user-names';
import type { StreamPlace } from '../../daemon/record-store';
import { fromHost } from '../host-word';
import type { AwayUnit } from '../../units/away-unit';
import type { Machine } from '../../units/machine';

const ASK_LIMIT_MS = 5_000;
const DESCRIBE_LIMIT_MS = 15_000; // it looks at all that a unit has, and others may leave a busy node with it
const DUMP_LIMIT_MS = 420_000;
// for memory that still follows from the last move; then the user may try again
const SETTLE_LIMIT_MS = 60_000;
const SETTLE_PAUSE_MS = 100;

/** What has the unit before a move, and lets go of it only after the commit. Each rejects with why it cannot. */
export interface MoveSource {
  /** Node that sends images and memory. */
  readonly node: number;
  /** Where the streams of a unit stood that is taken from the past. */
  readonly streams?: readonly StreamPlace[];
  describe(): Promise<UnitDescription__Output>;
  /** It will probably be dumped soon. */
  expect(): void;
  /** From then on nothing of it runs, and the target has its images. */
  dump(target: number, prepared: PrepareReply__Output, mode: string): Promise<DumpReply__Output>;
  /** Before the commit: it is as if nothing had been tried. */
  thaw(): Promise<void>;
  /** After the commit: nothing of it is left there. */
  discard(): Promise<void>;
}

/**
 * What `source` says of a unit of this home, with the names of its users here; a host says nothing of its rights.
 * Throws why it cannot move.
 */
export function readDescription(
  { awayUnits, peers }: Pick<Machine, 'awayUnits' | 'peers'>,
  source: number,
  reply: Result<DescribeReply__Output>,
): UnitDescription__Output {
  const { description } = replyOf(reply);
  if (description === null) throw new RefusalError(refusal('empty-description'));
  const told = peers.isBelieved(source)
    ? description
    : withRightsHere(awayUnits.get(description.unit?.pid ?? 0), description);
  const members = told.members.map((member) => ({ ...member, userName: toldName(member.uid) }));
  return { ...told, members };
}

function withRightsHere(
  away: AwayUnit | undefined,
  description: UnitDescription__Output,
): UnitDescription__Output {
  const user = away?.user ?? null;
  if (away === undefined || user === null) throw new RefusalError(refusal('owner-unknown'));
  const limits = (away.record.limits ?? null) as UnitDescription__Output['limits'];
  return fromHost(description, { user, limits });
}

export class RunningUnit implements MoveSource {
  readonly node: number;

  constructor(
    private readonly agent: Pick<Machine, 'awayUnits' | 'journal' | 'peers'>,
    private readonly plan: MovePlan,
  ) {
    this.node = plan.source;
  }

  // A unit whose memory still follows from its last move is `busy` for as long: that is waited for.
  async describe(): Promise<UnitDescription__Output> {
    const { peers } = this.agent;
    const { before } = this.plan;
    const untilMs = performance.now() + SETTLE_LIMIT_MS;
    let reply = await peers.ask(this.node, 'Describe', before, DESCRIBE_LIMIT_MS);
    while (outcomeOf(reply)?.kind === 'busy' && performance.now() <= untilMs) {
      await new Promise((resolve) => setTimeout(resolve, SETTLE_PAUSE_MS));
      reply = await peers.ask(this.node, 'Describe', before, DESCRIBE_LIMIT_MS);
    }
    return readDescription(this.agent, this.node, reply);
  }

  expect(): void {
    void this.agent.peers.ask(this.node, 'ExpectDump', this.plan.before, ASK_LIMIT_MS);
  }

  async dump(
    target: number,
    { data, files, network }: PrepareReply__Output,
    mode: string,
  ): Promise<DumpReply__Output> {
    const { before, after } = this.plan;
    const request = { unit: before, target, incarnation: after.incarnation, mode, data, files, network };
    return replyOf(await this.agent.peers.ask(this.node, 'Dump', request, DUMP_LIMIT_MS));
  }

  async thaw(): Promise<void> {
    await this.agent.peers.ask(this.node, 'Thaw', this.plan.before, ASK_LIMIT_MS);
  }

  async discard(): Promise<void> {
    const { peers, journal } = this.agent;
    const { before } = this.plan;
    const name = peers.name(this.node);
    const refusal = outcomeOf(await peers.ask(this.node, 'Discard', before, ASK_LIMIT_MS));
    if (refusal === undefined) return;
    const what = `what is left of ${before.pid} on ${name} is frozen and ends when ${name} answers`;
    journal.add('note', `${what}: ${refusal.sentence}`, before);
  }
}
