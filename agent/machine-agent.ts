// The agent of a machine with root, from its start to its stop: every part of it is built here.
import { chmodSync, existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { nativeRange, type Refusal, type TaskStart__Output } from '../proto';
import { mayRunOn } from '../proto/node-sets';
import { legacyRefusal } from '../proto/errors';
import { Signals } from './processes/signals';
import type { Agent } from './tasks/agent';
import { Waits } from './processes/waits';
import { Balancer } from './balancing/balancer';
import { Bandwidth } from './units/move-history';
import { isKrgrun } from './linux/proc/proc';
import { Births } from './remote-exec/births';
import { awakeMs } from './daemon/awake-clock';
import { Bodies } from './units/bodies';
import { PostcopyClient } from './units/postcopy-client';
import { calibrate } from './balancing/cpu-benchmark';
import { CapabilityStore } from './units/capability-store';
import { Cgroups } from './linux/cgroups';
import { startProgramsBy } from './linux/child-process';
import { Checkpoints } from './checkpoint/checkpoints';
import { Jobs, jobStore } from './survival/jobs';
import type { Config } from './config/config';
import { setByHand } from './balancing/overrides';
import { Coordinator } from './migration/home/coordinator';
import { CriuFeatures } from './criu/features';
import { moveDecided } from './balancing/decided-move';
import { OutgoingMigrations } from './migration/outgoing/outgoing-migrations';
import { SourceOutcome } from './migration/outgoing/source-outcome';
import { DirtyRates, HomeStays } from './units/move-history';
import { ExecPlacement } from './remote-exec/exec-placement';
import { NativeSockets } from './native/native-sockets';
import { SocketListener } from './native/socket-listener';
import { DrainService } from './evacuation/drain-service';
import { PostcopyServer } from './migration/outgoing/postcopy-server';
import { FrozenUnits } from './migration/outgoing/frozen-units';
import { FrozenUnitsWatch } from './migration/recovery/frozen-units-watch';
import { openGuestNamespace } from './linux/guest-namespace';
import { Inventory } from './cluster/inventory';
import { HeldPids } from './processes/held-pids';
import { AwayUnits } from './units/away-units';
import { HomeTasks, taskOffer } from './tasks/home-tasks';
import { removeLeftovers } from './migration/recovery/leftovers';
import { leastBurdened } from './balancing/balancer';
import { Listing } from './processes/listing';
import type { LiveConfig } from './config/live-config';
import { CommandServer } from './services/command-server';
import { LocalService, toolsOf } from './services/local-service';
import { beMember, openMember } from './membership/membership';
import { serveMetrics } from './services/metrics-server';
import { MovableProcesses } from './balancing/movable';
import { MoveMetrics } from './units/move-metrics';
import { servePeers } from './services/peer-service';
import { LostHosts } from './migration/recovery/lost-hosts';
import { Orphans } from './migration/recovery/orphans';
import { Spawner } from './native/spawner';
import { UserFiles } from './native/user-files';
import { StoppedDeputies } from './units/stopped-deputies';
import { readBootId } from './linux/proc/machine';
import { takePrecedence } from './linux/precedence';
import { withoutHosts } from './cluster/hosts';
import { type ClusterNode } from './cluster/member-names';
import { keepReserve, useReserve } from './daemon/own-directory';
import { replaceFile } from './daemon/replace-file';
import { every } from './daemon/ticker';
import { PidCursor } from './linux/pid-cursor';
import { Power } from './evacuation/power';
import { Netboot } from './netboot/netboot';
import { otherUserReason } from './linux/user-names';
import { HomeLimits } from './units/home-limits';
import { Priorities } from './units/priorities';
import { ProcessTable, type NodeProcess } from './linux/process-table';
import { MigrationRequests } from './processes/migration-requests';
import { ProcessRequests } from './processes/process-requests';
import { FileServers } from './rooms/file-servers';
import { HomeLocks } from './rooms/home-locks';
import { HomeSockets } from './rooms/home-sockets';
import { Rooms } from './rooms/rooms';
import { Restarts } from './checkpoint/restarts';
import { PreExecMoves } from './remote-exec/pre-exec-moves';
import { RunServer } from './remote-exec/run-server';
import { Sampler } from './balancing/sampler';
import { AutomaticMoves } from './balancing/automatic-moves';
import { SchedulerRequests } from './balancing/scheduler-requests';
import { SchedulerSettings } from './balancing/scheduler-settings';
import { acquireInstanceLock } from './daemon/instance-lock';
import { SleepTimes } from './linux/sleep-times';
import { UnitInspector } from './migration/outgoing/unit-inspector';
import { IncomingMigrations } from './migration/incoming/incoming-migrations';
import { FIGURES_INTERVAL_MS, TaskHost } from './tasks/task-host';
import { TaskMemory } from './tasks/task-memory';
import { becomeTask, readRights } from './tasks/task-rights';
import { ClusterProcfs } from './procfs/cluster-procfs';
import { SmoothedUsage } from './balancing/smoothed-usage';
import { ClusterWatch } from './watch/cluster-watch';
import { MachineProcesses } from './watch/machine-processes';
import { NodeWatch } from './watch/node-watch';
import { NodeWorkload } from './balancing/workload';

const RESERVE_MS = 10_000;
const READY_INTERVAL_MS = 100; // while some node is not seen; somebody may be waiting for it

/**
 * Starts the agent of a machine with root, in four steps, each of which needs what those before it have made.
 * Resolves when it serves; the result stops it (processes, deputies and bodies go on). `removed` is called
 * when this node does not belong to the cluster any more and nothing is left that needs an agent.
 */
export async function startAgent(
  live: LiveConfig,
  nativeDirectory: string,
  removed: () => void,
): Promise<() => Promise<void>> {
  const node = await openNode(live.config, nativeDirectory);
  const parts = buildMigration(node);
  const heldPids = await recover(parts);
  const stopServing = await serve(parts, heldPids, live, removed);
  return async () => {
    await stopServing();
    closeMigration(parts);
    node.peers.close();
  };
}

// 1. The node: its directories, who it is in the cluster, and what it uses of the kernel.
async function openNode(config: Config, nativeDirectory: string) {
  mkdirSync(config.paths.run, { recursive: true, mode: 0o755 });
  acquireInstanceLock(config.paths.run); // first, for another agent may be running on these directories
  for (const directory of disksOf(config)) useReserve(directory);
  mkdirSync(config.paths.state, { recursive: true });
  // everything in it is root's alone, but that there is a record of a unit (record-store.ts)
  chmodSync(config.paths.state, 0o711);
  const member = openMember(config);
  takePrecedence(member.log); // before a program is started, for children begin without it
  const pidCursor = new PidCursor(nativeRange(config.node.id), member.log);
  pidCursor.start(); // before a program is started, so that its PID is one of this node's
  pidCursor.avoid(jobStore(config.paths).neededPids(readBootId())); // and none that a saved job wants back
  startProgramsBy(new Spawner(nativeDirectory).start);
  const guest = await openGuestNamespace(config.paths.run, nativeDirectory, config.node.id);
  const table = new ProcessTable(nativeDirectory, config.node.id);
  table.setGuestNamespace(guest.pidNamespace);
  const cgroups = new Cgroups();
  return {
    ...member,
    nativeDirectory,
    nativeSockets: new NativeSockets(nativeDirectory, config.paths.state),
    pidCursor,
    guest,
    table,
    cgroups,
    sleepTimes: new SleepTimes(),
    files: new UserFiles(nativeDirectory),
  };
}

// 2. The parts that move programs, each handed what it needs. Nothing is read, asked or started yet.
function buildMigration(node: Awaited<ReturnType<typeof openNode>>) {
  const { config, peers, journal, log, cgroups, failpoints, nativeSockets } = node;
  const frozen = new FrozenUnits(config.paths, cgroups);
  const isOriginal = (pid: number): boolean => frozen.hasOriginal(pid) || isKrgrun(pid);
  // The scheduler looks at tasks and programs, and they ask it: where it does not exist yet, a function stands
  // for it, which is first called when the agent serves.
  const taskMemory = new TaskMemory();
  const taskHost = new TaskHost(
    {
      admit: (start) => otherUserRefusal(start) ?? balancer.admit(start),
      arrived: (pid, isHere) => balancer.arrived(pid, isHere),
    },
    taskMemory,
    (start) => becomeTask(node.nativeDirectory, cgroups, peers.self.id, start),
  );
  const rooms = new Rooms(node, (id) => agent.bodies.around().some(({ record }) => record.room?.id === id));
  const fileServers = new FileServers(node, () => agent.awayUnits.all().map(({ record }) => record));
  const agent: Agent = {
    ...node,
    rooms,
    fileServers,
    homeLocks: new HomeLocks(node, fileServers),
    homeSockets: new HomeSockets(node, fileServers),
    bodies: new Bodies(config.paths.state, nativeSockets, cgroups, journal, log),
    awayUnits: new AwayUnits(
      config.paths.state,
      nativeSockets,
      isOriginal,
      cgroups,
      peers,
      config.limits,
      journal,
      log,
      (unit, reason) => lostHosts.take(unit, reason),
    ),
    bandwidth: new Bandwidth(),
    dirtyRates: new DirtyRates(),
    homeStays: new HomeStays(),
    figures: new MoveMetrics(),
    criuFeatures: new CriuFeatures(failpoints.command('criu-check', config.criu.command), journal, [
      join(node.nativeDirectory, 'krg-precopy'),
      'check',
    ]),
    taskHost,
    tasks: new HomeTasks(
      { peers, own: taskHost },
      journal,
      (spec) => balancer.place(spec),
      taskMemory,
      (krgrun) => readRights(cgroups, krgrun),
    ),
  };

  const isMoving = (process: NodeProcess): boolean => frozen.holds(process);
  const settings = new SchedulerSettings(config, calibrate);
  const automaticMoves = new AutomaticMoves(
    () => settings.automatic,
    () => node.table,
    isMoving,
  );
  const capabilities = new CapabilityStore(
    cgroups,
    () => peers.nodes.map(({ id }) => id),
    isMoving,
    automaticMoves,
  );
  const postcopyServer = new PostcopyServer(agent, frozen);
  const memory = new PostcopyClient(agent);
  const unitInspector = new UnitInspector(agent, frozen, memory, automaticMoves);
  const sourceOutcome = new SourceOutcome(agent, frozen, postcopyServer);
  const outgoingMigrations = new OutgoingMigrations(agent, frozen, unitInspector, sourceOutcome);
  const frozenUnitsWatch = new FrozenUnitsWatch(agent, frozen, sourceOutcome, postcopyServer);
  const incomingMigrations = new IncomingMigrations(agent, memory, postcopyServer, () => balancer);

  const usage = new SmoothedUsage();
  const workload = new NodeWorkload(
    agent,
    new Sampler(agent.table, agent.sleepTimes),
    new MovableProcesses(agent, unitInspector, capabilities, (id) => balancer.featuresOf(id)),
    incomingMigrations,
    usage,
  );
  const balancer: Balancer = new Balancer(agent, settings, workload, (decision) => {
    // what a move costs is another thing for a task than for a process
    const learner = taskHost.runs(decision.pid) ? taskHost : agent.bandwidth;
    return moveDecided(
      { member: agent, requests: migrations, balancer, noteMove: (frozenMs) => learner.noteMove(frozenMs) },
      decision,
    );
  });

  const listing = new Listing(agent, unitInspector, capabilities, (pid) => balancer.loadOf(pid), {
    frozen,
    incomingMigrations,
    memory,
  });
  const execPlacement = new ExecPlacement(agent, balancer, capabilities);
  const requests = new ProcessRequests(agent, listing, balancer, capabilities, execPlacement);
  const coordinator = new Coordinator(agent, sourceOutcome, (pid) =>
    chooseNode(agent, requests, balancer, pid),
  );
  const lostHosts = new LostHosts(agent, coordinator, (isFit) => leastBurdened(balancer, isFit));
  const migrations: MigrationRequests = new MigrationRequests(agent, coordinator, requests);
  const preExecMoves = new PreExecMoves(agent, migrations, requests, (pid) => frozen.get(pid) !== undefined);
  const restarts = new Restarts(agent, requests);
  const nodeWatch = new NodeWatch(
    agent,
    new MachineProcesses(agent, listing, usage, coordinator, capabilities),
  );
  const runServer = new RunServer(
    agent,
    capabilities,
    new Births(agent),
    execPlacement,
    balancer,
    preExecMoves,
    restarts,
  );
  return {
    agent,
    frozen,
    capabilities,
    postcopyServer,
    memory,
    unitInspector,
    sourceOutcome,
    outgoingMigrations,
    frozenUnitsWatch,
    incomingMigrations,
    balancer,
    listing,
    execPlacement,
    requests,
    migrations,
    preExecMoves,
    restarts,
    runServer,
    nodeWatch,
    clusterWatch: new ClusterWatch(agent, balancer, nodeWatch),
  };
}

type Migration = ReturnType<typeof buildMigration>;

// The connections to deputies, bodies and their memory; all of them go on, and the next agent finds them.
function closeMigration({ agent, runServer, memory, postcopyServer }: Migration): void {
  for (const part of [
    runServer,
    agent.files,
    agent.tasks,
    agent.taskHost,
    agent.awayUnits,
    agent.bodies,
    agent.rooms,
    agent.fileServers,
    memory,
    postcopyServer,
    agent.nativeSockets,
  ])
    part.close();
}

// 3. What an earlier agent left: its records are read and the programs in them found again, then what no record
// speaks of is ended. Before anybody is served: who asks meanwhile would hear that a program is not here.
async function recover({
  agent,
  frozen,
  frozenUnitsWatch,
  postcopyServer,
  incomingMigrations,
}: Migration): Promise<HeldPids> {
  agent.awayUnits.load(); // where units of this home are: all others ask that
  await agent.fileServers.adopt();
  await agent.homeSockets.adopt(agent.awayUnits.all().map(({ record }) => record));
  frozen.adopt();
  // after the frozen ones, for whose memory may be let go depends on who is not a deputy yet
  await postcopyServer.adopt();
  await agent.bodies.adopt(
    async ({ room, pid }) => {
      if (room !== undefined) await agent.rooms.adopt(room, pid);
    },
    (record, shim) => incomingMigrations.adoptHeld(record, shim),
    (record, shim) => incomingMigrations.adoptRunning(record, shim),
  );
  // after all three, for it ends shims, bodies and krg-pages that none of them knows
  await removeLeftovers(agent, { frozen, postcopyServer });
  // after the bodies, for those that are frozen without a record are thawed
  await frozenUnitsWatch.adopt();
  return HeldPids.begin(agent); // PIDs of this home that others still use are not given out again
}

// 4. The doors, other agents' first, and what is done from time to time. Returns what ends both.
async function serve(
  parts: Migration,
  heldPids: HeldPids,
  live: LiveConfig,
  removed: () => void,
): Promise<() => Promise<void>> {
  const { agent, balancer, capabilities, requests, migrations, preExecMoves, restarts, runServer } = parts;
  const { awayUnits, bodies, config, gossip, journal, tasks, taskHost } = agent;
  const isIdle = (): boolean =>
    bodies.around().length + awayUnits.all().length + tasks.count + taskHost.count === 0;
  const membership = await beMember(agent, isIdle, removed);
  const expulsions = new DrainService(parts);
  const priorities = new Priorities(agent);
  const homeLimits = new HomeLimits(agent);
  const checkpoints = new Checkpoints(agent, parts);
  const jobs = new Jobs(agent, { ...parts, checkpoints, requests });
  const netboot = new Netboot(agent, (act) =>
    membership.requests.asking({ act, number: '', machines: 0, seconds: 0, remember: false }),
  );
  const services = {
    requests,
    migrations,
    expulsions,
    priorities,
    homeLimits,
    scheduler: new SchedulerRequests(agent, balancer, capabilities),
    membership: membership.requests,
    signals: new Signals(agent, priorities),
    ends: new Waits(agent),
    power: new Power(agent, expulsions, () => jobs.saveAll()),
    inventory: new Inventory(agent.peers, (id) => gossip.failureDetector.isThere(id)),
    checkpoints,
    jobs,
    netboot,
  };
  const clusterProcfs = new ClusterProcfs(agent, parts.listing);
  const peerServer = await servePeers(
    { ...parts, ...services, viewSource: clusterProcfs.source, roster: membership.exchange },
    agent.identity,
  );
  const offers = toolsOf({ ...services, live, restarts, clusterWatch: parts.clusterWatch });
  const localService = new LocalService(offers, (caller) => [taskOffer(tasks, caller)]);
  const krgdSocket = join(config.paths.run, 'krgd.sock');
  const socketListener = new SocketListener(
    agent.nativeDirectory,
    [
      { path: krgdSocket, service: localService },
      { path: join(config.paths.run, 'command.sock'), service: new CommandServer(offers, krgdSocket) },
      { path: join(config.paths.run, 'run.sock'), service: runServer },
      { path: join(config.paths.run, 'view.sock'), service: clusterProcfs.server },
    ],
    agent.log,
  );
  await socketListener.open();
  clusterProcfs.show(); // over view.sock
  balancer.start(); // others hear of this node now, and may call it at once
  await awayUnits.adopt(); // joins deputies to their bodies, some of which this very agent serves
  preExecMoves.resume(); // who waited for a move is told where the program is
  void agent.criuFeatures.look();
  netboot.resume();
  live.attach({
    journal,
    setBalance: (on) => requests.setOwnBalance(on),
    configure: () => balancer.configure(),
    setByHand: () => setByHand(config, balancer),
  });
  const stops = [
    ...periodicWork(parts, heldPids, priorities, homeLimits).map(({ everyMs, work, needed }) =>
      every(everyMs, agent.log, work, needed),
    ),
    ...membership.loops,
    jobs.start(),
    parts.nodeWatch.start(agent.log),
    parts.clusterWatch.start(),
    announceReady(agent, balancer),
    serveMetrics(agent, { nodes: () => balancer.nodes(), frozen: () => parts.frozen.all().length }),
  ];
  journal.add(
    'node',
    `${config.node.name} is up, automatic migration is ${balancer.view.balance ? 'on' : 'off'}`,
  );
  return async () => {
    for (const stop of stops) stop();
    balancer.stop();
    await netboot.close();
    await gossip.stop();
    for (const door of [socketListener, localService, peerServer, membership]) door.close();
  };
}

function disksOf({ paths }: Config): string[] {
  return [paths.run, paths.lib].filter((directory) => existsSync(directory));
}

interface PeriodicWork {
  readonly everyMs: number;
  readonly work: () => void | Promise<void>;
  /** While it is not, once a second is enough. */
  readonly needed?: () => boolean;
}

function periodicWork(
  {
    agent,
    balancer,
    frozen,
    frozenUnitsWatch,
    memory,
    postcopyServer,
    capabilities,
    execPlacement,
  }: Migration,
  heldPids: HeldPids,
  priorities: Priorities,
  homeLimits: HomeLimits,
): PeriodicWork[] {
  const { awayUnits, fileServers, peers, rooms, taskHost } = agent;
  const orphans = new Orphans(agent, frozen);
  const stoppedDeputies = new StoppedDeputies(awayUnits, agent.table, agent.nativeDirectory);
  return [
    { everyMs: RESERVE_MS, work: () => disksOf(agent.config).forEach(keepReserve) },
    // a stopped deputy's body runs on for at most this
    { everyMs: 200, work: () => stoppedDeputies.passOnStops(), needed: () => awayUnits.all().length > 0 },
    // units that are frozen stand still until somebody decides
    {
      everyMs: 250,
      work: () => frozenUnitsWatch.check(performance.now()),
      needed: () => frozen.all().length > 0,
    },
    // a body follows a renice of its deputy within this
    { everyMs: 1000, work: () => priorities.look() },
    { everyMs: 2000, work: () => homeLimits.look(), needed: () => awayUnits.all().length > 0 },
    { everyMs: 1000, work: () => awayUnits.check(awakeMs()) },
    { everyMs: 1000, work: () => orphans.check(awakeMs()) },
    // memory that nobody needs any more is let go, where nobody says so
    { everyMs: 1000, work: () => memory.check(awakeMs()) },
    { everyMs: 1000, work: () => postcopyServer.check() },
    // a home's files are served for as long as a program of it needs them there
    {
      everyMs: 500,
      work: () => fileServers.endIdle(performance.now()),
      needed: () => fileServers.count > 0,
    },
    {
      everyMs: 1000,
      work: () => rooms.endAbandoned(performance.now()),
      needed: () => rooms.count > 0,
    },
    { everyMs: 1000, work: () => rooms.countWaits(), needed: () => rooms.count > 0 },
    // a node that has just been started is asked again until it answers
    {
      everyMs: 1000,
      work: () => heldPids.check(awakeMs(), (id, sinceMs) => balancer.guestsOf(id, sinceMs)),
    },
    // also looks at the clock, while the others wait for answers
    { everyMs: 1000, work: () => void (awakeMs(), peers.renewStuck(performance.now())) },
    { everyMs: FIGURES_INTERVAL_MS, work: () => taskHost.sendFigures(), needed: () => taskHost.count > 0 },
    { everyMs: 10_000, work: () => balancer.rememberCards() },
    // empty capability cgroups cost nothing but a name
    { everyMs: 10_000, work: () => (capabilities.collect(frozen.origins()), execPlacement.look()) },
  ];
}

function otherUserRefusal({ uid, userName }: TaskStart__Output): Refusal | undefined {
  const reason = otherUserReason(uid, userName)?.sentence;
  return reason === undefined ? undefined : legacyRefusal('not-permitted', reason);
}

// For `migrate PID balance`: of the online nodes that it may run on the one with the least load per CPU and
// speed, if it is not the one it is on.
async function chooseNode(
  agent: Agent,
  requests: ProcessRequests,
  balancer: Balancer,
  pid: number,
): Promise<ClusterNode | undefined> {
  const {
    allow = [],
    deny = [],
    uid,
  } = (await requests.clusterProcesses({ pids: [pid], withReasons: false, withRelatives: false, node: 0 }))
    .processes?.[0] ?? {};
  const ofUser = { deny, ...(allow.length === 0 ? {} : { allow }) };
  const sets = withoutHosts(ofUser, agent.peers, { pid, isRoots: uid === 0 });
  const best = leastBurdened(balancer, (id) => mayRunOn(sets, id));
  return agent.peers.nodes.find(({ id }) => id === best);
}

// The file `ready` holds the names of the nodes this agent sees, one a line; it exists once the agent serves.
function announceReady({ config, log, peers }: Agent, balancer: Balancer): () => void {
  const file = join(config.paths.run, 'ready');
  rmSync(file, { force: true });
  let written: readonly string[] | undefined;
  const write = (): void => {
    const names = balancer.online().map((name) => `${name}\n`);
    if (names.join('') === written?.join('')) return;
    replaceFile(file, names.join(''), { mode: 0o644 });
    written = names;
  };
  write();
  return every(READY_INTERVAL_MS, log, write, () => (written?.length ?? 0) < peers.nodes.length);
}
