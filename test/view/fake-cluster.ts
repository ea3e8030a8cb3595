// A simulated cluster that implements the agent calls that krgview (krg's web UI) uses. Used for screenshots
// and for tests without real nodes. The loads, migrations and messages imitate those of a real cluster.
import type {
  ClusterChange__Output,
  LogEntry__Output,
  NodeStatus__Output,
  HistorySpan__Output,
  Process__Output,
} from '../../proto';
import { ok, refusal, refuse, refused, type Refusal, type Refused, type Result } from '../../proto/errors';
import type { ViewAgent } from '../../web/view-agent';

export interface FakeClusterOptions {
  readonly nodes: number;
  /** The total number of idle processes. The default is 30 per node. */
  readonly idle?: number;
  /** The average CPU demand, as a fraction of all CPUs. The default is 0.85. */
  readonly busy?: number;
  /**
   * Makes one node dead, one suspect (not responding), one draining and one blocked (accepting no guests).
   */
  readonly hasFaults?: boolean;
}

interface Program {
  readonly process: Process__Output;
  readonly endsMs: number;
  arrivedMs: number;
}

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const HOUR_MS = 3_600_000;
const STEP_MS = 5_000;
const PIDS_PER_NODE = 65_536;
const NAMES = ['ada', 'grace', 'linus', 'hedy', 'edsger', 'barbara'];
const CPUS = [8, 8, 4, 4, 8, 4];

/** The simulated programs: command line, memory in MiB, and CPU demand. */
const PROGRAMS: readonly (readonly [string, number, number])[] = [
  ['ffmpeg -i talk.mov -c:v libx265 talk.mkv', 420, 1],
  ['blender -b yard.blend -a', 2100, 2],
  ['python3 train.py --folds 5', 900, 1],
  ['cc1plus -O2 scene.cpp', 310, 1],
  ['R -f bootstrap.R', 640, 1],
  ['awk BEGIN{for(;;)i++}', 4, 1],
  ['gmx mdrun -deffnm lysozyme', 510, 2],
  ['xz -9e survey-2026.tar', 680, 1],
  ['sort -S 2G reads.tsv', 1900, 1],
  ['octave waves.m', 260, 1],
  ['make -j8', 12, 0.3],
];

export class FakeCluster implements ViewAgent {
  nowMs: number;
  #seed = 11;
  #serial = 200;
  readonly #busy: number;
  #isBalancing = true;
  #nodes: NodeStatus__Output[];
  readonly #programs = new Map<number, Program>();
  #entries: LogEntry__Output[] = [];
  readonly #loads = new Map<number, number[]>();
  readonly #spans: (HistorySpan__Output & { node: number })[] = [];
  /** The history spans (periods that a process spends on one node) that have not ended yet, by PID. */
  readonly #open = new Map<number, HistorySpan__Output>();
  readonly #timer: NodeJS.Timeout;
  readonly #listeners = new Set<() => void>();

  /** Simulates one hour of history, then advances once a second until close() is called. */
  constructor({ nodes, idle = nodes * 30, busy = 0.85, hasFaults = false }: FakeClusterOptions) {
    this.nowMs = Date.now() - HOUR_MS;
    this.#busy = busy;
    this.#nodes = Array.from({ length: nodes }, (_, index) => fakeNode(index, nodes));
    while (this.nowMs < Date.now() - STEP_MS) this.#step(STEP_MS);
    if (hasFaults) this.#goWrong();
    this.#idle = Math.round(idle / nodes);
    this.#timer = setInterval(() => {
      this.#step(1_000);
      for (const notify of this.#listeners) notify();
    }, 1_000);
  }

  readonly #idle: number;

  close(): void {
    clearInterval(this.#timer);
  }

  watch(onEvent: (change: ClusterChange__Output) => void, stop: AbortSignal): Promise<Result<undefined>> {
    let sentEntries = -1;
    const notify = (): void => {
      const isFirst = sentEntries < 0;
      const entryCount = this.#entries.length;
      onEvent({
        isSnapshot: isFirst,
        timeMs: this.nowMs,
        nodes: this.#nodes,
        removedNodes: [],
        processes: [...this.#programs.values()]
          .filter(({ process }) => isFirst || this.#changed.has(process.pid))
          .map(({ process }) => ({ ...process })),
        removedPids: isFirst ? [] : this.#gone,
        idle: this.#nodes.map(({ id }) => ({ node: id, processes: this.#idle })),
        entries: this.#entries.slice(isFirst ? -300 : sentEntries),
        ...{ migrations: [], migrationsChanged: false },
        viewer: isFirst ? { uid: 1000, name: 'anna', node: 1, refused: [] } : null,
      });
      sentEntries = entryCount;
    };
    setImmediate(notify);
    this.#listeners.add(notify);
    return new Promise((resolve) =>
      stop.addEventListener('abort', () => {
        this.#listeners.delete(notify);
        resolve(ok(undefined));
      }),
    );
  }

  // The PIDs that exited (#gone) or changed (#changed) in the latest simulation step.
  #gone: number[] = [];
  readonly #changed = new Set<number>();

  destinations(pid: number): ReturnType<ViewAgent['destinations']> {
    const process = this.#programs.get(pid)?.process;
    if (process === undefined) return Promise.resolve(refuse('pid-not-found', { pid }));
    const others = this.#nodes.filter(({ id }) => id !== process.node);
    return Promise.resolve(
      ok({
        cantmove: process.cantmove,
        nodes: others.map((node) => ({ node: node.id, message: refusalOf(node, process)?.message ?? '' })),
      }),
    );
  }

  history({
    pid = 0,
    loadsOnly = false,
  }: Parameters<ViewAgent['history']>[0]): ReturnType<ViewAgent['history']> {
    const spans = loadsOnly ? [] : this.#spans.filter((span) => pid === 0 || span.pid === pid);
    const nodes = this.#nodes.map(({ id }) => {
      const load = this.#loads.get(id) ?? [];
      return {
        ...{ node: id, intervalMs: STEP_MS, startMs: this.nowMs - load.length * STEP_MS },
        loadCenti: load.map((value) => Math.round(100 * value)),
        spans: spans.filter(({ node }) => node === id),
      };
    });
    return Promise.resolve(ok({ nodes }));
  }

  listProcesses({
    pids = [],
    node = 0,
    withRelatives = false,
  }: Parameters<ViewAgent['listProcesses']>[0]): ReturnType<ViewAgent['listProcesses']> {
    const all = [...this.#programs.values()].map(({ process }) => process);
    const processes = all.filter(
      (process) => (pids.length === 0 || pids.includes(process.pid)) && (node === 0 || process.node === node),
    );
    const relatives = withRelatives ? processes.flatMap(({ home }) => shellsOf(home)) : [];
    return Promise.resolve(ok({ processes: [...relatives, ...processes], unreachable: [] }));
  }

  log({ last = 0 }: Parameters<ViewAgent['log']>[0]): ReturnType<ViewAgent['log']> {
    return Promise.resolve(ok({ entries: this.#entries.slice(-last * this.#nodes.length), unreachable: [] }));
  }

  why(pid: number): ReturnType<ViewAgent['why']> {
    const program = this.#programs.get(pid);
    if (program === undefined) return Promise.resolve(refuse('pid-not-found', { pid }));
    const { comm, node, nmigs, load, rssBytes } = program.process;
    const { name = '', load: all = 0, cpus = 1 } = this.#nodes.find(({ id }) => id === node) ?? {};
    const minutes = Math.round((this.nowMs - program.arrivedMs) / 60_000);
    const verb = nmigs === 0 ? 'started on' : 'migrated to';
    const reasons = [
      `${pid} (${comm}) ${verb} ${name} ${minutes} min ago`,
      `${name} has ${all.toFixed(1)} runnable on ${cpus} CPUs of speed 1.0. The process uses ${load.toFixed(1)} CPUs, and a migration would cost about 110 ms (${Math.round(rssBytes / MIB)} MiB)`,
      `No other node is less loaded. The process will migrate when a node has fewer than ${((all / cpus) * 0.8).toFixed(1)} runnable per CPU`,
    ];
    return Promise.resolve(ok({ reasons, refusal: null }));
  }

  migrate({ pid = 0, target = '' }: Parameters<ViewAgent['migrate']>[0]): ReturnType<ViewAgent['migrate']> {
    const program = this.#programs.get(pid);
    if (program === undefined) return Promise.resolve(refuse('pid-not-found', { pid }));
    const to = this.#target(program.process, target);
    if (to === undefined) return Promise.resolve(this.#unknownNode(target));
    const rejection = refusalOf(to, program.process);
    if (rejection !== undefined) return Promise.resolve(refused(rejection));
    const downtimeMs = this.#move(program, to, 'requested in krgview');
    for (const notify of this.#listeners) notify();
    const rest = { refusal: null, note: '', steps: [], mode: 'copy', modeReason: '' };
    return Promise.resolve(ok({ ...rest, node: to.id, downtimeMs, totalMs: downtimeMs + 60 }));
  }

  capabilities({
    pid = 0,
    changes = [],
  }: Parameters<ViewAgent['capabilities']>[0]): ReturnType<ViewAgent['capabilities']> {
    const process = this.#programs.get(pid)?.process;
    if (process !== undefined) {
      process.locked = changes[0]?.spec === 'on';
      this.#changed.add(pid);
    }
    return Promise.resolve(ok({ refusal: null, sets: null, note: '', record: '' }));
  }

  control({ targets = [] }: Parameters<ViewAgent['control']>[0]): ReturnType<ViewAgent['control']> {
    for (const { id = 0 } of targets) this.#end(id);
    return Promise.resolve(ok({ results: targets.map(() => ({ errno: 0, message: '', oldPriority: 0 })) }));
  }

  balance(on: boolean): ReturnType<ViewAgent['balance']> {
    this.#isBalancing = on;
    this.#nodes = this.#nodes.map((node) => ({ ...node, balance: on }));
    return Promise.resolve(ok({ refusal: null, unreachable: [] }));
  }

  async drain(
    ...[{ node: name }, onEvent, stop]: Parameters<ViewAgent['drain']>
  ): Promise<Result<undefined>> {
    const from = this.#nodes.find((node) => node.name === name);
    if (from === undefined) return this.#unknownNode(name ?? '');
    const leaving = [...this.#programs.values()].filter(({ process }) => process.node === from.id);
    for (const program of leaving) {
      if (stop.aborted) break;
      await new Promise((resolve) => setTimeout(resolve, 250));
      const to = this.#freest(from.id);
      this.#move(program, to, `draining ${name}`);
      const { pid, comm } = program.process;
      const rest = { refusal: null, reason: '', migratable: false, done: false, checkpointed: false };
      onEvent({ ...rest, nodeName: from.name, treeCount: leaving.length, pid, comm, target: to.name });
    }
    return ok(undefined);
  }

  #unknownNode(name: string): Refused {
    return refuse('unknown-node-name', { name, known: this.#nodes.map((node) => node.name).join(', ') });
  }

  #random(): number {
    this.#seed = (this.#seed * 1_103_515_245 + 12_345) % 2 ** 31;
    return this.#seed / 2 ** 31;
  }

  #step(ms: number): void {
    this.nowMs += ms;
    this.#gone = [];
    this.#changed.clear();
    for (const [pid, { endsMs }] of this.#programs) if (endsMs < this.nowMs) this.#end(pid);
    const cpus = this.#nodes.reduce((all, node) => all + node.cpus, 0);
    const wave = 1 + 0.2 * Math.sin(this.nowMs / 500_000);
    while (this.#busy > 0 && this.#wanted() < cpus * this.#busy * wave) this.#begin();
    this.#count();
    if (this.#isBalancing) for (let moves = 0; moves < this.#nodes.length && this.#level(); moves += 1);
    this.#count();
    if (this.nowMs % STEP_MS < ms) this.#remember();
  }

  // Starts a burst of processes on one of a few nodes, which creates an imbalance to correct.
  #begin(): void {
    const { length } = this.#nodes;
    const sources = length <= 6 ? length : Math.max(4, Math.round(length / 12));
    const home = this.#nodes[Math.floor(this.#random() ** 1.7 * sources)];
    const [args, mib, cpus] = PROGRAMS[Math.floor(this.#random() * PROGRAMS.length)] ?? ['make', 12, 1];
    if (home === undefined || home.state !== 'online') return;
    const burst = 1 + Math.floor(this.#random() ** 2 * 6);
    for (let count = 0; count < burst; count += 1) {
      const pid = home.id * PIDS_PER_NODE + (this.#serial += 1);
      const process = fakeProcess(pid, home.id, args.split(' '), mib * MIB, cpus);
      const endsMs = this.nowMs + 60_000 + this.#random() ** 2 * 1_500_000;
      this.#programs.set(pid, { process, endsMs, arrivedMs: this.nowMs });
      this.#openSpan(process);
    }
  }

  #end(pid: number): void {
    if (this.#programs.delete(pid)) this.#gone.push(pid);
    this.#closeSpan(pid);
  }

  #openSpan({ pid, comm, home, uid, node, demand, load, rssBytes }: Process__Output): void {
    const centi = { demandCenti: 100 * demand, usedCenti: 100 * load };
    const span = { ...{ pid, comm, home, uid, node, rssBytes }, ...centi, startMs: this.nowMs, endMs: 0 };
    this.#spans.push(span);
    this.#open.set(pid, span);
    this.#changed.add(pid);
  }

  #closeSpan(pid: number): void {
    const span = this.#open.get(pid);
    if (span !== undefined) span.endMs = this.nowMs;
    this.#open.delete(pid);
  }

  #wanted(): number {
    let all = 0;
    for (const { process } of this.#programs.values()) all += process.demand;
    return all;
  }

  #count(): void {
    const emptyTotals = { load: 0, rss: GIB, guests: 0, away: 0 };
    const sums = new Map(this.#nodes.map(({ id }) => [id, { ...emptyTotals }]));
    for (const { process } of this.#programs.values()) {
      const { node, home, demand, rssBytes } = process;
      const [currentTotals, homeTotals] = [sums.get(node), sums.get(home)];
      if (currentTotals === undefined || homeTotals === undefined) continue;
      currentTotals.load += demand;
      currentTotals.rss += rssBytes;
      if (node === home) continue;
      currentTotals.guests += 1;
      homeTotals.away += 1;
    }
    for (const node of this.#nodes) {
      const { load, rss, guests, away: remoteCount } = sums.get(node.id) ?? emptyTotals;
      Object.assign(node, {
        load,
        guests,
        remoteCount,
        memFreeBytes: Math.max(GIB, node.memTotalBytes - rss),
      });
    }
  }

  #level(): boolean {
    const to = this.#freest();
    const from = [...this.#nodes].sort((first, second) => perCpu(second) - perCpu(first))[0];
    if (from === undefined || perCpu(from) < 1.05 || (to.load + 1) / to.cpus > perCpu(from) - 0.1)
      return false;
    const program = this.#movable(from.id);
    if (program === undefined) return false;
    const [now, then] = [perCpu(from), (to.load + 1) / to.cpus].map((load) => load.toFixed(1));
    this.#move(program, to, `${from.name} has ${now} runnable per CPU, ${to.name} would have ${then}`);
    return true;
  }

  #movable(node: number): Program | undefined {
    for (const program of this.#programs.values())
      if (
        program.process.node === node &&
        program.process.demand >= 1 &&
        this.nowMs - program.arrivedMs > 1_500
      )
        return program;
    return undefined;
  }

  #freest(except = 0): NodeStatus__Output {
    const open = this.#nodes.filter(
      ({ id, state, admission }) => id !== except && state === 'online' && admission === 'open',
    );
    return open.sort((first, second) => perCpu(first) - perCpu(second))[0] as NodeStatus__Output;
  }

  #target({ home }: Process__Output, target: string): NodeStatus__Output | undefined {
    if (target === 'balance') return this.#freest();
    return this.#nodes.find(({ id, name }) => (target === 'home' ? id === home : name === target));
  }

  #move(program: Program, to: NodeStatus__Output, reason: string): number {
    const { process } = program;
    const { pid, comm, node: source } = process;
    const downtimeMs = 40 + this.#random() * 90 + (process.rssBytes / GIB) * 60;
    this.#closeSpan(pid);
    Object.assign(process, { node: to.id, nmigs: process.nmigs + 1 });
    this.#openSpan(process);
    program.arrivedMs = this.nowMs;
    to.load += process.demand;
    const from = this.#nodes.find(({ id }) => id === source);
    if (from !== undefined) from.load -= process.demand;
    this.#say('migration', `${pid} (${comm}) migrated to ${to.name} (${reason})`, {
      pid,
      migration: { pid, comm, source, target: to.id, downtimeMs, reason },
    });
    return downtimeMs;
  }

  #say(kind: string, text: string, overrides: Partial<LogEntry__Output> = {}): void {
    this.#entries.push({
      timeMs: this.nowMs,
      node: 1,
      kind,
      text,
      migration: null,
      pid: 0,
      id: '',
      uid: 0,
      ...overrides,
    });
  }

  #remember(): void {
    for (const { id, load } of this.#nodes) {
      const entryCount = this.#loads.get(id) ?? [];
      this.#loads.set(id, [...entryCount, load].slice(-HOUR_MS / STEP_MS));
    }
  }

  #goWrong(): void {
    const at = (share: number): NodeStatus__Output =>
      this.#nodes[Math.floor(this.#nodes.length * share)] as NodeStatus__Output;
    const [dead, silent, draining, blocked] = [at(0.62), at(0.35), at(0.8), at(0.5)];
    for (const [pid, { process }] of this.#programs) if (process.node === dead.id) this.#end(pid);
    this.#say('node', `${dead.name} is dead: no response for 60 s`);
    this.#say('node', `${silent.name} is not responding`);
    this.#say(
      'refused',
      `awk was not migrated to ${blocked.name}: ${blocked.name} is blocked and accepts no guests`,
    );
    Object.assign(dead, { state: 'dead', ageMs: 184_000 });
    Object.assign(silent, { state: 'suspect', ageMs: 4_200 });
    draining.admission = 'draining';
    blocked.admission = 'blocked';
    this.#count();
  }
}

function perCpu({ load, cpus }: NodeStatus__Output): number {
  return load / cpus;
}

function refusalOf(
  { id, name, state, admission }: NodeStatus__Output,
  { home }: Process__Output,
): Refusal | undefined {
  if (state !== 'online') return refusal('target-not-accepting', { node: name, state });
  if (id === home || admission === 'open') return undefined;
  return admission === 'blocked'
    ? refusal('target-blocked', { node: name })
    : refusal('target-not-accepting', { node: name, state: 'draining' });
}

function fakeNode(index: number, nodes: number): NodeStatus__Output {
  const isFew = nodes <= NAMES.length;
  const id = index + 1;
  const cpus = isFew ? (CPUS[index] ?? 8) : index < nodes / 10 ? 8 : index % 7 === 3 ? 32 : 16;
  return {
    ...{
      id,
      cpus,
      state: 'online',
      admission: 'open',
      balance: true,
      speed: 1,
      ageMs: 400,
      version: '0.1.0',
    },
    name: isFew ? (NAMES[index] ?? '') : `c${String(id).padStart(String(nodes).length, '0')}`,
    address: `10.0.0.${id}`,
    ...{ memTotalBytes: cpus * 4 * GIB, memFreeBytes: cpus * 3 * GIB, memUnusedBytes: cpus * GIB },
    ...{
      load: 0,
      guests: 0,
      remoteCount: 0,
      queuedJobs: 0,
      usedCpus: 0,
      guestLoad: 0,
      uid: 0,
      untrusted: false,
      worker: false,
      bootId: '',
      mac: '',
      labels: [],
      gpus: 0,
      gpusInUse: 0,
      certificateExpiresMs: 0,
    },
  };
}

// Returns the fake ancestors of all programs of a home node: an sshd and its bash.
function shellsOf(home: number): Process__Output[] {
  const first = home * PIDS_PER_NODE + 100;
  const shell = (pid: number, comm: string): Process__Output => fakeProcess(pid, home, [comm], 5 * MIB, 0);
  return [
    { ...shell(first, 'sshd'), ppid: 1 },
    { ...shell(first + 1, 'bash'), ppid: first },
  ];
}

function fakeProcess(
  pid: number,
  home: number,
  args: string[],
  rssBytes: number,
  demand: number,
): Process__Output {
  return {
    ...{ pid, home, node: home, args, rssBytes, demand, load: demand, comm: args[0] ?? '' },
    ...{ ppid: home * PIDS_PER_NODE + 101, nmigs: 0, cantmove: '', state: 'R', cpuMs: 60_000, uid: 1000 },
    ...{
      autoMigratable: true,
      checkpointAgeMs: 0,
      locked: false,
      ageMs: 780_000,
      treeRoot: 0,
      tty: 'pts/0',
      allow: [],
      deny: [],
    },
    ...{ progress: 0, noAutoReason: '', isKrg: false, isFrozenCopy: false },
  };
}
