// Answers krgrun: gives a process that is about to exec its command capabilities and a lock, and says where
// that begins: here, born on another node, or moved there first where only CRIU can carry what it has open.
import type { Socket } from 'node:net';
import { basename, join } from 'node:path';
import { mayRunOn, setsText, type NodeSets } from '../../proto/node-sets';
import { exitCodeOf, ok, legacyRefuse, type Refusal, type Result } from '../../proto';
import type { PlacedDecision } from '../../scheduler/state/decisions';
import { isStarter } from '../../scheduler/load/program-lifetimes';
import { homeNode } from '../../proto/pid';
import { outcomeOf } from '../cluster/peer-client';
import { jobAbove } from '../units/job-members';
import type { Machine } from '../units/machine';
import type { ExecPlacement } from './exec-placement';
import type { Balancer } from '../balancing/balancer';
import { gatherBirth } from './describe-program';
import type { Births } from './births';
import type { Caller } from '../native/peer-credentials';
import type { CapabilityStore } from '../units/capability-store';
import { executableFiles } from './executable';
import type { BornProgram } from './program';
import { ProgramMemory } from './program-memory';
import { hearProgram } from './read-program';
import { leastBurdened } from '../balancing/balancer';
import { withoutHosts } from '../cluster/hosts';
import type { ClusterNode } from '../cluster/member-names';
import { readFileRights, readProcLink, readStatus } from '../linux/proc/proc';
import { execFile } from '../linux/child-process';
import { isHidden, type NodeProcess } from '../linux/process-table';
import { failure, formatRefusal, legacyRefusal } from '../../proto/errors';
import type { PreExecMoves } from './pre-exec-moves';
import { RunClient } from './run-client';
import { contradiction, readWish, whoPlaces, wishedSets, type Wish as WordedWish } from './run-request';

const LOOK_LIMIT_MS = 2_000;
const ASK_LIMIT_MS = 10_000; // krgrun has nothing else to do
const WITH_VALUE: ReadonlySet<string> = new Set(['--node', '--files', '--network', '--allow', '--deny']); // krgrun's options
const UNKNOWN_BYTES = 0; // nobody knows what it will need

/** What krgrun asks for, and who it is. */
interface Wish extends WordedWish {
  readonly caller: Caller;
}

/** Where a program begins. */
interface Place {
  readonly node: ClusterNode;
  readonly reason: string;
  /** The node declines when it has more runnable tasks; 0: come what may. */
  readonly limitRunnable: number;
}

/**
 * Why a program was not born on the node it wished for. `isUnfit`: nothing was tried, since it has what only
 * CRIU could carry.
 */
interface NotBorn {
  readonly isUnfit: boolean;
  readonly refusal: Refusal;
}

/** Who starts saved programs again for their users (agent/checkpoint/restarts.ts). */
export interface Restarter {
  /** Has the connection from then on, or says why not. */
  serve(
    client: RunClient,
    asker: NodeProcess,
    caller: Caller,
    request: { readonly pid: number; readonly version: number },
  ): Promise<Refusal | undefined>;
}

export class RunServer {
  private readonly memory = new ProgramMemory();

  constructor(
    private readonly agent: Machine,
    private readonly capabilities: Pick<CapabilityStore, 'sets' | 'nodeSets' | 'makeMigratable' | 'adopt'>,
    private readonly births: Births,
    private readonly execPlacement: ExecPlacement,
    private readonly balancer: Pick<Balancer, 'placeProgram' | 'nodes' | 'admits'>,
    private readonly preExecMoves: PreExecMoves,
    private readonly restarts: Restarter,
  ) {}

  close(): void {
    this.execPlacement.close();
  }

  /** Answers a krgrun: the very process that has made the connection, and no other that it may name. */
  serve(socket: Socket, caller: Caller): void {
    const client = new RunClient(socket);
    this.answer(client, caller).catch((error: unknown) =>
      client.end(answerOf(failure('the agent failed', error))),
    );
  }

  /** Tells a krgrun why it is not answered. */
  refuse(socket: Socket, sentence: string): void {
    new RunClient(socket).end(answerOf(legacyRefusal('busy', sentence)));
  }

  private async answer(client: RunClient, caller: Caller): Promise<void> {
    const line = (await client.line(ASK_LIMIT_MS)) ?? '';
    const fields = new Map(
      line
        .split(' ')
        .slice(1)
        .map((part) => [part.slice(0, part.indexOf('=')), part.slice(part.indexOf('=') + 1)]),
    );
    this.agent.table.refreshRan();
    const process = caller.pid > 0 ? this.agent.table.byHostPid(caller.pid) : undefined;
    if (process === undefined || isHidden(process))
      return client.end(answerOf(legacyRefusal('not-found', 'this is no process of this node')));
    if (!isTheirs(process, caller))
      return client.end(
        answerOf(legacyRefusal('not-permitted', `(${process.pid}): Operation not permitted`)),
      );
    if (line.startsWith('why ')) return client.end(answerOf(this.preExecMoves.whyNotMoved(process.pid)));
    if (line.startsWith('late ')) return client.end(await this.allowLate(readWish(fields), process, caller));
    if (line.startsWith('restart ')) {
      const request = { pid: Number(fields.get('pid')), version: Number(fields.get('version')) };
      const refusal = await this.restarts.serve(client, process, caller, request);
      return refusal === undefined ? undefined : client.end(answerOf(refusal));
    }
    if (!line.startsWith('run '))
      return client.end(answerOf(legacyRefusal('bad-input', 'this is no question of krgrun')));
    const wish = readWish(fields);
    await this.run(
      client,
      { ...wish, filtered: await this.isFiltered(wish, process, caller), pid: process.pid, caller },
      process,
    );
  }

  // Which filter it is root is believed; of others the kernel says it.
  private async isFiltered(
    { filtered }: WordedWish,
    { hostPid }: NodeProcess,
    { uid }: Caller,
  ): Promise<boolean> {
    if (!filtered || uid === 0) return filtered;
    const program = join(this.agent.nativeDirectory, 'krg-act');
    return execFile(program, ['filtered', String(hostPid)], {
      timeout: LOOK_LIMIT_MS,
      killSignal: 'SIGKILL',
    }).then(
      () => true,
      () => false,
    );
  }

  // The process that asks stands for one that krgrun began while there was no agent. Unless it hears "ok" it asks again.
  private async allowLate(wish: WordedWish, helper: NodeProcess, caller: Caller): Promise<string> {
    const { table } = this.agent;
    const { pid, locked, capabilities } = wish;
    const process = table.byPid(pid);
    if (process === undefined || !isTheirs(process, caller) || !shareNumbers(process, helper))
      return answerOf(legacyRefusal('not-found', `no process ${pid} of this user began without an agent`));
    const filtered = await this.isFiltered(wish, process, caller);
    const own = table.unitOf(process).filter((member) => isTheirs(member, caller)); // sudo may have made others root's
    const nodes = this.capabilities.nodeSets(process);
    const isAdopted = this.capabilities.adopt(own, { locked, filtered, nodes }, capabilities);
    return isAdopted ? 'ok\n' : '';
  }

  private async run(client: RunClient, wish: Wish, process: NodeProcess): Promise<void> {
    const { self, nodes } = this.agent.peers;
    const sets = wishedSets(wish, this.capabilities.nodeSets(process), nodes);
    if (!sets.ok) return client.end(answerOf(sets.error));
    const place = await this.placeFor(wish, sets.value, process);
    if (!place.ok) return client.end(answerOf(place.error));
    const isHere = place.value.node.id === self.id;
    const allowed = this.allow(wish, process, wish.locked && isHere, sets.value);
    if (!allowed.ok) return client.end(answerOf(allowed.error));
    await this.tellOfJob(wish, process);
    if (!isHere) return this.beginElsewhere(client, wish, process, sets.value, place.value);
    await this.execPlacement.watch(); // so that what it starts is seen
    client.end('ok\n');
  }

  // It is a home that saves. What is not saved runs all the same: a script must not fail for having been moved.
  private async tellOfJob({ pid, capabilities, caller }: Wish, process: NodeProcess): Promise<void> {
    const { bodies, journal, peers, table } = this.agent;
    if (process.place !== 'guest' || !capabilities.includes('SURVIVE')) return;
    if (jobAbove(table, this.capabilities, process) !== undefined) return;
    const spec = `+${capabilities.join(',')}`;
    const changes = ['effective', 'inheritable_effective'].map((set) => ({ set, spec }));
    const request = { pid, changes, deputy: true, actor: { uid: caller.uid, gid: caller.gid, pid } };
    const refusal =
      bodies.get(pid) === undefined
        ? { sentence: 'what has started it has been moved, and is no job' }
        : outcomeOf(await peers.ask(homeNode(pid) ?? 0, 'Capabilities', request, ASK_LIMIT_MS));
    if (refusal !== undefined) journal.add('refused', `${pid} is not saved: ${refusal.sentence}`);
  }

  // It is born there; else it begins here if it may, or CRIU carries it there if that can be.
  private async beginElsewhere(
    client: RunClient,
    wish: Wish,
    process: NodeProcess,
    sets: NodeSets,
    place: Place,
  ): Promise<void> {
    const failed = await this.bear(client, wish, process, place);
    if (failed === undefined) return;
    if (wish.wish !== 'node' && mayRunOn(sets, this.agent.peers.self.id))
      return this.stay(client, wish, process, place.node.name, failed.refusal);
    if (failed.isUnfit) return this.preExecMoves.begin(client, wish, process, place.node.name);
    client.end(answerOf(failed.refusal));
  }

  // What was executed under DISTANT_FORK has the sets it has.
  private allow(
    { wish, filtered, capabilities }: Wish,
    process: NodeProcess,
    locked: boolean,
    nodes: NodeSets,
  ): Result<unknown> {
    return wish === 'distant'
      ? ok(undefined)
      : this.capabilities.makeMigratable(process, { locked, filtered, nodes }, capabilities);
  }

  private async placeFor(wish: Wish, sets: NodeSets, process: NodeProcess): Promise<Result<Place>> {
    const decider = whoPlaces(wish.wish, {
      mayStay: mayRunOn(sets, this.agent.peers.self.id),
      isInBody: process.place !== 'native',
      isInJob: jobAbove(this.agent.table, this.capabilities, process) !== undefined,
      startsOthers:
        wish.wish === 'auto' &&
        !wish.capabilities.includes('SURVIVE') &&
        startsOthers((await this.agent.files.memory.arguments([process])).flat()),
    });
    switch (decider) {
      case 'nobody':
        return ok(this.placeOf(undefined));
      case 'user':
        return this.namedPlace(wish, sets);
      case 'reserved':
        return ok(this.placeOf(this.execPlacement.reservedNode(wish.pid)));
      case 'best':
      case 'auto':
        return this.scheduledPlace(wish, sets, decider);
    }
  }

  private async scheduledPlace(
    { pid, caller }: Wish,
    ofUser: NodeSets,
    wish: 'best' | 'auto',
  ): Promise<Result<Place>> {
    const { peers } = this.agent;
    const sets = withoutHosts(ofUser, peers, { pid, isRoots: caller.uid === 0 });
    const place = this.placeOf(
      await this.balancer.placeProgram({ wish, pid, rssBytes: UNKNOWN_BYTES, ...sets }),
    );
    if (mayRunOn(sets, place.node.id)) return ok(place);
    // The scheduler goes by what it has heard within two seconds; whoever must go somewhere else asks the
    // node itself.
    const best = leastBurdened(this.balancer, (id) => mayRunOn(sets, id));
    const node = peers.nodes.find(({ id }) => id === best);
    return node === undefined
      ? legacyRefuse(
          'no-room',
          `no node that it may run on takes it now: its user ${setsText(sets, (id) => peers.name(id)) ?? ''}`,
        )
      : ok({ node, reason: 'it may not run at home', limitRunnable: 0 });
  }

  // Without a decision: here.
  private placeOf(placed: PlacedDecision | undefined): Place {
    const { nodes, self } = this.agent.peers;
    return {
      node: nodes.find(({ id }) => id === placed?.nodeId) ?? self,
      reason: placed?.reason ?? '',
      limitRunnable: placed?.limitRunnable ?? 0,
    };
  }

  private namedPlace(wanted: Wish, sets: NodeSets): Result<Place> {
    const { peers } = this.agent;
    const found = wanted.wish === 'home' ? ok(peers.self) : peers.find(wanted.node);
    if (!found.ok) return legacyRefuse('bad-input', found.error.sentence);
    const agreed = contradiction(wanted, sets, found.value, peers);
    return agreed.ok
      ? ok({ node: found.value, reason: wanted.wish === 'home' ? '' : 'krgrun --node', limitRunnable: 0 })
      : agreed;
  }

  private async bear(
    client: RunClient,
    wish: Wish,
    process: NodeProcess,
    { node, reason, limitRunnable }: Place,
  ): Promise<NotBorn | undefined> {
    const facts = await gatherBirth(this.agent, process, wish);
    if (!facts.ok) return unfit(facts.error);
    if (!(await client.say('tell\n')))
      return { isUnfit: false, refusal: legacyRefusal('not-found', 'it was ended before it began') };
    const program = await hearProgram(client, process.hostPid, wish.caller, this.memory);
    if (!program.ok) return unfit(program.error);
    const missing = wish.wish === 'node' ? undefined : await this.whyNotExecutable(process, program.value);
    if (missing !== undefined) return unfit(legacyRefusal('cannot-move', missing));
    const refusal = await this.births.bear(
      {
        facts: facts.value,
        program: program.value,
        locked: wish.locked,
        nodeFiles: wish.nodeFiles,
        nodeNetwork: wish.nodeNetwork,
        limitRunnable,
        reason,
      },
      node,
      client,
    );
    return refusal === undefined ? undefined : { isUnfit: false, refusal };
  }

  private async whyNotExecutable(
    { hostPid }: NodeProcess,
    program: BornProgram,
  ): Promise<string | undefined> {
    try {
      const found = await executableFiles(this.agent.files, readFileRights(hostPid), program);
      return found.length === 0 ? `there is no ${program.args[0] ?? ''} here` : undefined;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }

  private stay(client: RunClient, wish: Wish, process: NodeProcess, node: string, refusal: Refusal): void {
    const { pid } = wish;
    if (wish.wish === 'distant') this.execPlacement.refused(pid, refusal.sentence);
    this.agent.journal.add('note', `${pid} begins here, not on ${node}: ${refusal.sentence}`);
    const allowed = this.allow(wish, process, wish.locked, this.capabilities.nodeSets(process));
    client.end(allowed.ok ? 'ok\n' : answerOf(allowed.error));
  }
}

// The PID may be somebody else's by now, if the connection was handed on.
function isTheirs({ hostPid }: NodeProcess, { uid }: Caller): boolean {
  return uid === 0 || readStatus(hostPid)?.uid === uid;
}

// In a namespace of its own the same PID is another process.
function shareNumbers(one: NodeProcess, other: NodeProcess): boolean {
  return readProcLink(one.hostPid, 'ns/pid') === readProcLink(other.hostPid, 'ns/pid');
}

function answerOf(refusal: Refusal): string {
  return `no ${exitCodeOf(refusal)} ${formatRefusal(refusal)}\n`;
}

// What it starts finds places of its own, from here.
function startsOthers(words: readonly string[]): boolean {
  const command =
    words.find(
      (word, index) => index > 0 && !word.startsWith('-') && !WITH_VALUE.has(words[index - 1] ?? ''),
    ) ?? '';
  return isStarter(basename(command));
}

function unfit(cause: Refusal): NotBorn {
  return { isUnfit: true, refusal: { ...cause, kind: 'cannot-move' } };
}
