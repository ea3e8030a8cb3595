// The processes of this node as messages for krgps: under cluster PIDs, deputies left out, reasons on demand.
import { homeNode, homeOf, type Kinship, type ListRequest__Output, type Process } from '../../proto';
import { formatRefusal } from '../../proto/errors';
import type { Agent } from '../tasks/agent';
import type { Around } from '../units/bodies';
import type { PostcopyClient } from '../units/postcopy-client';
import type { CapabilityStore } from '../units/capability-store';
import type { FrozenUnits } from '../migration/outgoing/frozen-units';
import { kinshipOf, shownPid } from '../units/process-relations';
import { isNested } from '../units/nested-units';
import { isHidden, type NodeProcess } from '../linux/process-table';
import { readUptimeMs, TICK_MS } from '../linux/proc/proc';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import type { IncomingMigrations } from '../migration/incoming/incoming-migrations';
import { guestTask } from '../tasks/task-sample';
import { terminalName } from '../linux/terminal';
import { DescriptorIndex } from '../preflight/descriptor-index';

const MOST_CHILDREN = 100; // that are told with their parent
const AWAITED = 'F'; // it waits for its home, or its home for its host
const FOLLOWS = 'm'; // part of its memory is still on the node it came from

/** The letter of the state with ps' additions: nice, session leader, threads, foreground. */
export function stateLetters(
  { stat, pid }: Pick<NodeProcess, 'stat' | 'pid'>,
  { group, session, ttyNr, foreground: front }: Required<Kinship>,
): string {
  const nice = stat.nice < 0 ? '<' : stat.nice > 0 ? 'N' : '';
  const leader = session === pid ? 's' : '';
  const threads = stat.threads > 1 ? 'l' : '';
  const foreground = front === group && ttyNr !== 0 ? '+' : '';
  return `${stat.state}${nice}${leader}${threads}${foreground}`;
}

// In place of the kernel's letter F: it waits for its home.
function shownState(letters: string, isInDoubt: boolean, follows: boolean): string {
  return `${isInDoubt ? `${AWAITED}${letters.slice(1)}` : letters}${follows ? FOLLOWS : ''}`;
}

/** Who knows of units that are not simply here. */
export interface Moving {
  readonly frozen: FrozenUnits;
  readonly incomingMigrations: IncomingMigrations;
  readonly memory: PostcopyClient;
}

export class Listing {
  constructor(
    private readonly agent: Agent,
    private readonly unitInspector: UnitInspector,
    private readonly capabilities: CapabilityStore,
    private readonly loadOf: (pid: number) => number,
    private readonly moving: Moving,
  ) {}

  /**
   * All processes of this node, or those asked for. With reasons every descriptor is looked at, too: about 1 ms
   * a process.
   */
  async list(request: ListRequest__Output): Promise<Process[]> {
    this.agent.table.refresh();
    const wanted = new Set(request.pids);
    const shown = [...this.visible(), ...this.lost()];
    const isMeant = request.withRelatives ? this.relatedTo(wanted) : undefined;
    const asked =
      wanted.size === 0
        ? shown
        : shown.filter((process) => wanted.has(this.shown(process)) || isMeant?.(process) === true);
    const args = await this.agent.files.memory.arguments(asked);
    const rows = asked.map((process, at) => ({
      ...this.row(process),
      ...this.lostRow(process),
      args: args[at] ?? [],
      ...this.agent.tasks.shownAs(this.shown(process)),
    })); // of a task its home tells where it is
    if (request.withReasons) await this.addReasons(asked, rows);
    return request.node === 0
      ? rows
      : [...rows.filter(({ node }) => node === request.node), ...this.guestTasks(wanted)];
  }

  // Whoever has started them here, whether they are still here or away, and whom they have started.
  private relatedTo(wanted: ReadonlySet<number>): (process: NodeProcess) => boolean {
    const { bodies, cgroups, table } = this.agent;
    const above = new Set<number>();
    for (const one of table.all().filter((process) => wanted.has(this.shown(process)))) {
      let process: NodeProcess | undefined = one;
      while (process !== undefined && !isHidden(process) && !above.has(process.hostPid)) {
        above.add(process.hostPid);
        const isFirst: boolean = process.stat.session === process.hostPid;
        process = isFirst ? undefined : table.byHostPid(process.parentHostPid);
      }
    }
    const bodyOf = ({ place, hostPid }: NodeProcess): Around | undefined =>
      place === 'guest' ? bodies.ofCgroup(cgroups.nameOf(hostPid)) : undefined;
    let children = 0;
    return (process) =>
      above.has(process.hostPid) ||
      (wanted.has(this.parentPid(process, bodyOf(process))) && (children += 1) <= MOST_CHILDREN);
  }

  private async addReasons(asked: readonly NodeProcess[], rows: Process[]): Promise<void> {
    const index = new DescriptorIndex(this.agent);
    for (const [at, process] of asked.entries()) {
      const row = rows[at];
      if (row?.cantmove !== '') continue;
      const { reason } = await this.unitInspector.glance(process, index);
      row.cantmove = reason === undefined ? '' : formatRefusal(reason);
      const { mayMove, why } = this.capabilities.moveRule(process);
      row.unasked = mayMove ? '' : why;
    }
  }

  // For who asks for this node alone: else their homes tell of them, and know more.
  private guestTasks(wanted: ReadonlySet<number>): Process[] {
    const {
      taskHost,
      peers: { self },
    } = this.agent;
    return taskHost
      .running()
      .filter(({ start: { pid } }) => homeOf(pid) !== self.id && (wanted.size === 0 || wanted.has(pid)))
      .map((task) => guestTask(task, self.id));
  }

  /**
   * Those the cluster is to see, as they were read last: no deputies, nothing of krg's own, no copy of which
   * nobody knows yet whether it will run.
   */
  visible(): NodeProcess[] {
    return this.agent.table
      .all()
      .filter(
        (process) =>
          process.place === 'native' ||
          (process.place === 'guest' &&
            !this.moving.incomingMigrations.hides(process.pid) &&
            !this.isLeft(process)),
      );
  }

  // Of a body that has moved on, and was killed here: its threads end one after the other.
  private isLeft({ hostPid, stat }: NodeProcess): boolean {
    const { bodies, cgroups } = this.agent;
    return stat.state === 'Z' && bodies.ofCgroup(cgroups.nameOf(hostPid)) === undefined;
  }

  /** The PID under which the cluster sees it. */
  shown(process: Pick<NodeProcess, 'pid' | 'hostPid'>): number {
    return shownPid(this.agent, process);
  }

  /** One of them as it was read last, without arguments. */
  row(process: NodeProcess): Process {
    const body = this.agent.bodies.ofCgroup(this.agent.cgroups.nameOf(process.hostPid));
    const isRoot = body?.record.pid === process.pid;
    const self = this.agent.peers.self.id;
    const { stat } = process;
    const kinship = kinshipOf(this.agent, process);
    const letters = stateLetters({ stat, pid: this.shown(process) }, kinship);
    const trouble = this.troubleOf(process);
    const follows = this.moving.memory.troubleOf(body?.record.pid ?? 0);
    return {
      pid: this.shown(process),
      ppid: this.parentPid(process, body),
      node: self,
      home: homeNode(process.pid) ?? self,
      nmigs: body?.record.members.includes(process.pid) === true ? body.record.nmigs : 0,
      state: shownState(letters, trouble !== undefined, follows !== undefined),
      cpuMs: stat.cpuTicks * TICK_MS + (isRoot ? body.record.cpuMsBefore : 0),
      comm: stat.comm,
      uid: process.uid,
      rssBytes: stat.rssBytes,
      load: this.loadOf(process.pid),
      ...this.rights(process),
      ageMs: isRoot ? Date.now() - body.record.bornMs : readUptimeMs() - stat.startTicks * TICK_MS,
      unitRoot: this.unitRoot(process, body),
      tty: terminalName(kinship.ttyNr),
      cantmove: trouble ?? follows ?? '',
    };
  }

  private rights(process: NodeProcess): Pick<Process, 'mayMigrate' | 'locked' | 'allow' | 'deny'> {
    const { mayMigrate, locked, nodes } = this.capabilities.rights(process);
    return { mayMigrate, locked, allow: [...(nodes.allow ?? [])], deny: [...(nodes.deny ?? [])] };
  }

  /**
   * Of a copy that waits for its home: what it waits for. Mostly it is no longer, or not yet, a body of which
   * more is known.
   */
  troubleOf(process: NodeProcess): string | undefined {
    const frozen = this.moving.frozen
      .all()
      .find(({ record }) => record.members.some((member) => member.hostPid === process.hostPid));
    return frozen?.trouble ?? this.moving.incomingMigrations.troubleOf(process.pid) ?? this.whyStill(process);
  }

  private whyStill({ place, hostPid }: NodeProcess): string | undefined {
    const { bodies, peers } = this.agent;
    const home = place === 'guest' ? bodies.awaitedHome(hostPid) : undefined;
    return home === undefined ? undefined : `stands still until its home ${peers.name(home)} answers`;
  }

  // Programs of this home whose host is silent, and does not tell of them.
  private lost(): NodeProcess[] {
    const { awayUnits, table } = this.agent;
    const members = awayUnits
      .all()
      .filter((unit) => unit.whyLost() !== undefined)
      .flatMap((unit) => unit.record.members.map((pid) => unit.hostPid(pid)));
    return members.flatMap((hostPid) => table.byHostPid(hostPid) ?? []);
  }

  // What is read of a deputy tells nothing of its program but who it is.
  private lostRow(process: NodeProcess): Partial<Process> {
    const unit =
      process.place === 'deputy' ? this.agent.awayUnits.withMember(this.shown(process)) : undefined;
    if (unit === undefined) return {};
    const { node, nmigs } = unit.record;
    return { node, nmigs, state: AWAITED, cantmove: unit.whyLost() ?? '' };
  }

  // What was born here in a body can leave by itself.
  private unitRoot(process: NodeProcess, body: Around | undefined): number {
    return isNested(this.agent, process) ? process.pid : (body?.record.pid ?? 0);
  }

  /** Its parent's PID; a moved root's is the one it has at home, not its shim. */
  parentPid(process: NodeProcess, body: Around | undefined): number {
    if (body?.record.pid === process.pid) return body.record.ppid;
    const parent = this.agent.table.byHostPid(process.parentHostPid);
    return parent === undefined || isHidden(parent) ? 0 : this.shown(parent);
  }
}
