// The home's part of a birth on another node: a move without a source, whose krgrun becomes the deputy. Until
// the commit any failure leaves krgrun as it is.
import { join } from 'node:path';
import type { Refusal, UnitDescription } from '../../proto';
import { nextMoveNumber, planMove, type MovePlan } from '../../scheduler/handoff/home-record';
import type { UnitRef } from '../../scheduler/handoff/unit';
import type { Machine } from '../units/machine';
import { describeBirth, type BirthFacts } from './describe-program';
import { withDescriptors, type BornProgram } from './program';
import { channelsVariable } from '../migration/outgoing/inject-deputies';
import { prepareTarget } from '../migration/home/prepare-target';
import { sendGo } from '../migration/home/send-go';
import type { BorrowedServer } from '../rooms/file-servers';
import { deputyId } from '../native/native-sockets';
import type { ClusterNode } from '../cluster/member-names';
import { isKrgrun, readStat } from '../linux/proc/proc';
import type { HomeRecord, NodeOwn } from '../daemon/record-store';
import { outcomeOf } from '../cluster/peer-client';
import { legacyRefusal, failure } from '../../proto/errors';
import type { RunClient } from './run-client';

const ASK_LIMIT_MS = 5_000;
const HOLD_LIMIT_MS = 30_000; // files of a network file system may be slow to open
// its connection ends when krgrun becomes the deputy; on a busy node a nice one may wait longer, and is found
// later
const DEPUTY_LIMIT_MS = 2_000;
const FRESH_MS = 5; // asking once more takes about as long

/** A program that krgrun wants to begin. */
export interface RemoteProgram extends NodeOwn {
  readonly facts: BirthFacts;
  readonly program: BornProgram;
  readonly locked: boolean;
  readonly limitRunnable: number;
  readonly reason: string;
}

/** A birth under way. */
interface Birth extends RemoteProgram {
  readonly target: ClusterNode;
  readonly plan: MovePlan;
  /** As it will be. */
  readonly unit: UnitRef;
  readonly description: UnitDescription & Pick<HomeRecord, 'limits'>;
  readonly client: RunClient;
}

export class Births {
  private lastMove = 0;

  constructor(private readonly agent: Machine) {}

  /**
   * Resolves without a refusal when the program runs there, and krgrun is told that it is a deputy. After a
   * refusal nothing of it has ever run.
   */
  async bear(
    remoteProgram: RemoteProgram,
    target: ClusterNode,
    client: RunClient,
  ): Promise<Refusal | undefined> {
    const { pid } = remoteProgram.facts.process;
    const { awayUnits } = this.agent;
    if (!awayUnits.lock(pid)) return legacyRefusal('busy', `${pid} is being moved already`);
    const birth = this.bearLocked(remoteProgram, target, client).finally(() => {
      awayUnits.unlock(pid);
      awayUnits.births.delete(pid);
    });
    awayUnits.births.set(pid, birth);
    return birth;
  }

  private async bearLocked(
    remoteProgram: RemoteProgram,
    target: ClusterNode,
    client: RunClient,
  ): Promise<Refusal | undefined> {
    const { pid } = remoteProgram.facts.process;
    const appends: (() => void)[] = [];
    try {
      this.lastMove = nextMoveNumber(this.lastMove, Date.now(), Math.random());
      const plan = planMove(this.agent.peers.self.id, this.agent.awayUnits.get(pid)?.record, {
        pid,
        target: target.id,
        move: this.lastMove,
      });
      const unit = plan.after;
      const description = await describeBirth(this.agent, remoteProgram.facts, remoteProgram.program, {
        move: this.lastMove,
        locked: remoteProgram.locked,
        nodeFiles: remoteProgram.nodeFiles,
      });
      await this.agent.failpoints.pass('birth-described');
      return await this.bearHeld({ ...remoteProgram, target, plan, unit, description, client }, appends);
    } catch (error) {
      return failure(`starting ${remoteProgram.program.comm} on ${target.name} failed`, error);
    } finally {
      appends.forEach((end) => end());
    }
  }

  private async bearHeld(birth: Birth, appends: (() => void)[]): Promise<Refusal | undefined> {
    const refusal = await this.untilCommit(birth, appends).catch((error: unknown) =>
      failure(`starting ${birth.program.comm} on ${birth.target.name} failed`, error),
    );
    if (refusal === undefined) await this.finish(birth);
    else await this.abort(birth);
    return refusal;
  }

  private async untilCommit(birth: Birth, appends: (() => void)[]): Promise<Refusal | undefined> {
    if (!birth.client.isThere) return gone(birth);
    const files = await this.prepare(birth);
    try {
      return await this.hold(birth, appends, files?.number);
    } finally {
      files?.giveBack();
    }
  }

  private async hold(
    birth: Birth,
    appends: (() => void)[],
    fileServer: number | undefined,
  ): Promise<Refusal | undefined> {
    const { process, channels } = birth.facts;
    await this.agent.failpoints.pass('birth-prepared');
    const { awayUnits, nativeDirectory } = this.agent;
    await awayUnits.appended.hold(nativeDirectory, { members: [process], channels }, appends);
    const refusal = await this.ask(birth, 'AwaitHeld', HOLD_LIMIT_MS);
    const heardMs = performance.now();
    if (refusal !== undefined) return refusal;
    await this.agent.failpoints.pass('birth-held');
    if (!(await birth.client.say(this.instructions(birth)))) return gone(birth);
    if ((await birth.client.line(HOLD_LIMIT_MS)) !== 'waiting') return gone(birth);
    await this.agent.failpoints.pass('birth-ready');
    const second =
      performance.now() - heardMs < FRESH_MS ? undefined : await this.ask(birth, 'StillHeld', ASK_LIMIT_MS);
    if (second !== undefined) return second;
    if (!birth.client.isThere || readStat(process.hostPid)?.startTicks !== process.stat.startTicks)
      return gone(birth);
    // it waited in vain for so long that it began here
    if (!isKrgrun(process.hostPid)) return gone(birth);
    this.agent.awayUnits.commitMove(birth.plan, this.recordOf(birth, fileServer));
    return undefined;
  }

  // Rejects with why the target does not take it.
  private async prepare({
    description,
    program,
    facts,
    nodeFiles,
    nodeNetwork,
    limitRunnable,
    target,
    unit,
  }: Birth): Promise<BorrowedServer | undefined> {
    const request = {
      description,
      incarnation: unit.incarnation,
      nmigs: 0,
      limitRunnable,
      source: this.agent.peers.self.id,
      program: withDescriptors(program, facts.descriptors, nodeFiles),
    };
    const whose = { pid: unit.pid, user: facts.user, nodeFiles, nodeNetwork };
    return (await prepareTarget(this.agent, target, whose, request)).files;
  }

  private async ask(
    { target, unit }: Birth,
    call: 'AwaitHeld' | 'StillHeld',
    limitMs: number,
  ): Promise<Refusal | undefined> {
    return outcomeOf(await this.agent.peers.ask(target.id, call, unit, limitMs));
  }

  // Told before the commit, so that krgrun can do what has to be done whoever dies after it.
  private instructions({ unit, facts: { process, channels, kept } }: Birth): string {
    const { config, nativeDirectory, nativeSockets } = this.agent;
    const record = join(config.paths.state, 'homes', `${process.pid}.json`);
    const address = nativeSockets.address('deputy', deputyId(process.pid, unit.move));
    return `ready\nrecord=${record}\ndeputy=${join(nativeDirectory, 'krg-deputy')}\naddress=${address}\nchannels=${channelsVariable(channels, process.pid)}\nkept=${kept.join(',')}\n\n`;
  }

  private recordOf(
    { unit, program, description, target, nodeFiles, nodeNetwork, facts: { process, channels } }: Birth,
    fileServer: number | undefined,
  ): HomeRecord {
    const { pid, incarnation, move } = unit;
    return {
      ...(fileServer === undefined ? {} : { fileServer }),
      nodeFiles,
      nodeNetwork,
      pid,
      comm: program.comm,
      incarnation,
      move,
      node: target.id,
      nmigs: 0,
      ppid: description.ppid ?? 0,
      limits: description.limits,
      members: [pid],
      untold: [],
      visited: [this.agent.peers.self.id, target.id],
      channels: channels.map(({ id, kind, direction, fd, restoreKey: key, path, shared }) => ({
        id,
        kind,
        direction,
        fd,
        pid: process.pid,
        key,
        path,
        shared,
      })),
    };
  }

  // Nothing here can undo the birth any more.
  private async finish({ client, facts, program, target, unit, reason }: Birth): Promise<void> {
    const { agent } = this;
    try {
      await agent.failpoints.pass('birth-committed');
      await client.say('away\n');
      agent.table.forget(facts.process.hostPid);
      agent.journal.add('birth', `${unit.pid} (${program.comm}) was born on ${target.name}: ${reason}`, unit);
      const away = agent.awayUnits.get(unit.pid);
      await Promise.all([
        sendGo(agent, target, unit),
        client
          .untilGone(DEPUTY_LIMIT_MS)
          .then(() => (away === undefined ? undefined : agent.awayUnits.join(away))),
      ]);
      await agent.failpoints.pass('birth-done');
    } catch (error) {
      agent.log.error({ pid: unit.pid, error: String(error) }, 'after the commit of a birth');
    }
  }

  // One that cannot be reached now asks, and hears the same.
  private async abort({ target, unit }: Birth): Promise<void> {
    await this.agent.peers.ask(target.id, 'Abort', unit, ASK_LIMIT_MS);
  }
}

function gone({ unit, program }: Birth): Refusal {
  return legacyRefusal('not-found', `${unit.pid} (${program.comm}) was ended before it began`);
}
