// Builds, starts and stops the root agent, the daemon that migrates processes on a node. The top-level
// components are constructed and wired here. krgd.ts is the caller.
//
// A migrated process runs on the remote node as a guest, under a parent called the shim. A deputy replaces
// the process on its home node, where the process started. A task is a JavaScript program that migrates by
// serializing its own state.
import { chmodSync, existsSync, mkdirSync, rmSync } from 'node:fs';
import { release } from 'node:os';
import { isIPv6, type Socket } from 'node:net';
import { join } from 'node:path';
import { localRange } from '../proto';
import { mayRunOn } from '../proto/node-sets';
import { GuestKills } from './api/processes/guest-kills';
import { Signals } from './api/processes/signals';
import type { RootAgentContext } from './root-context';
import { ProcessWaits } from './api/processes/waits';
import { Balancer } from './scheduling/balancing/balancer';
import { Bandwidth } from './migration/trees/migration-history';
import { isKrgrun } from './platform/linux/proc/proc';
import { RemoteExec } from './scheduling/remote-exec/remote-exec';
import { awakeMs } from './platform/daemon/awake-clock';
import { GpuAllocations } from './migration/trees/gpu-allocations';
import { isHomeGpuInReach } from './migration/trees/home-gpu';
import { Guests } from './migration/trees/guests';
import { PostcopyClient } from './migration/target/postcopy-client';
import { calibrate } from './scheduling/balancing/cpu-benchmark';
import { CapabilityStore } from './migration/trees/capability-store';
import { whyAccountRefused } from './platform/native/account-check';
import { CallerCheck } from './migration/trees/caller-check';
import { Cgroups } from './platform/linux/cgroups';
import { setProgramStarter } from './platform/linux/child-process';
import { Checkpoints } from './checkpoint/checkpoints';
import { Jobs, openJobStore } from './checkpoint/jobs/jobs';
import type { Config } from './platform/config/config';
import { runtimeOverrides } from './scheduling/balancing/overrides';
import { serveRecalls } from './migration/home/recalls';
import { Coordinator } from './migration/home/coordinator';
import { CriuFeatures } from './platform/criu/features';
import { CriuHealth } from './platform/criu/health';
import { runSelfTest } from './platform/criu/self-test';
import { testedCriuRange } from './platform/daemon/version';
import { executeMigrationDecision } from './scheduling/balancing/execute-migration';
import { DirectSignals } from './migration/source/direct-signals';
import { OutgoingMigrations } from './migration/source/outgoing-migrations';
import { SourceOutcome } from './migration/source/source-outcome';
import { DepartureImages } from './migration/common/departure-images';
import { DirtyRates, HomeCooldowns } from './migration/trees/migration-history';
import { ExecPlacement } from './scheduling/remote-exec/exec-placement';
import { NativeSockets } from './platform/native/native-sockets';
import { requireSupportedKernel } from './platform/linux/kernel-features';
import { RefreshLimit } from './platform/linux/refresh-limit';
import { limitWaitsForExec, loadProcReader } from './platform/linux/proc/exec-locked-entries';
import { installNodeWorkarounds } from './cluster/rpc/node-workarounds';
import { loadCertificateFilter } from './platform/native/certificate-filter';
import { Dispatcher, endpointDirectory } from './platform/native/dispatcher';
import { DialingHelpers } from './cluster/rpc/data-route';
import { resolveAddress } from './cluster/rpc/numeric-address';
import type { PeerListener } from './cluster/rpc/peer-listener';
import { SocketListener } from './platform/native/socket-listener';
import { DrainService } from './scheduling/drain/drain-service';
import { watchEvictionNotice } from './scheduling/drain/eviction-notice';
import { drainIfSystemStops, watchLogind } from './scheduling/drain/system-events';
import { PostcopyServer } from './migration/source/postcopy-server';
import { FrozenTrees } from './migration/source/frozen-trees';
import { InDoubtResolver } from './migration/recovery/in-doubt-resolver';
import { KillRelay, killRelayEnvironment } from './platform/native/kill-relay';
import { SupervisedNamespace } from './platform/linux/guest-namespace';
import { IdlePriority } from './platform/linux/idle-priority';
import { Workstation } from './scheduling/workstation/workstation';
import { Inventory } from './api/inventory/inventory';
import { ReservedPids } from './migration/recovery/reserved-pids';
import { RemoteTrees } from './migration/trees/remote-trees';
import { HomeTasks, createTasksService } from './migration/tasks/home-tasks';
import { removeLeftovers } from './migration/recovery/leftovers';
import { findLeastLoadedNode } from './scheduling/balancing/balancer';
import { ProcessListing } from './api/processes/listing';
import type { LiveConfig } from './platform/config/live-config';
import { CommandServer } from './api/services/command-server';
import { LocalService, localServiceFactory } from './api/services/local-service';
import { startMembership, createClusterContext } from './cluster/membership/membership';
import { serveMetrics } from './api/services/metrics-server';
import { MigratableProcesses } from './scheduling/balancing/migratable-processes';
import { MigrationMetrics } from './migration/trees/migration-metrics';
import { servePeers } from './api/services/peer-service';
import { releaseFormerMembers } from './migration/recovery/former-members';
import { Failover } from './migration/recovery/failover';
import { OrphanedGuests } from './migration/recovery/orphaned-guests';
import { Spawner } from './platform/native/spawner';
import { UserFiles } from './platform/native/user-files';
import { ParentLinks } from './migration/trees/parent-links';
import { StoppedDeputies } from './migration/trees/stopped-deputies';
import { readBootId } from './platform/linux/proc/machine';
import { raiseAgentPriority } from './platform/linux/agent-priority';
import { type ClusterNode } from './cluster/rpc/member-names';
import { ensureReserveFile, releaseReserveIfFull } from './platform/daemon/private-directory';
import { replaceFile } from './platform/daemon/replace-file';
import { every } from './platform/daemon/ticker';
import { PidCursor } from './platform/linux/pid-cursor';
import { PowerControl } from './scheduling/drain/power';
import { Netboot } from './cluster/netboot/netboot';
import { LimitSync } from './migration/trees/limit-sync';
import { AttributeSync } from './migration/trees/attribute-sync';
import { ProcessTable, type NodeProcess } from './platform/linux/process-table';
import { MigrationRequests } from './api/processes/migration-requests';
import { PidHolders } from './api/processes/pid-holders';
import { ProcessRequests } from './api/processes/process-requests';
import { FileServers } from './migration/sandbox/file-servers';
import { HomeLocks } from './migration/sandbox/home-locks';
import { HomeSockets } from './migration/sandbox/home-sockets';
import { relayBarriers } from './migration/sandbox/tree-barriers';
import { Sandboxes } from './migration/sandbox/sandboxes';
import { Restarts } from './checkpoint/restarts';
import { revokeStaleStreamAccess } from './checkpoint/jobs/stream-access';
import { PreExecMigrations } from './scheduling/remote-exec/pre-exec-migrations';
import { HistoryRequests } from './scheduling/history/history-requests';
import { JobAccounting } from './scheduling/history/job-accounting';
import { MemoryHolds } from './migration/source/memory-holds';
import { JobWatch } from './scheduling/memory/job-watch';
import { MemoryGuard, WAKE_INTERVAL_MS } from './scheduling/memory/memory-guard';
import { Resumer } from './scheduling/memory/resumer';
import { QueueService } from './scheduling/queue/queue-service';
import { RunServer } from './scheduling/remote-exec/run-server';
import { Sampler } from './scheduling/balancing/sampler';
import { AutoMigration } from './scheduling/balancing/auto-migration';
import { SchedulerRequests } from './scheduling/balancing/scheduler-requests';
import { SchedulerSettings } from './scheduling/balancing/scheduler-settings';
import { retireOtherHelpers } from './upgrade/running-helpers';
import { upgradeNode } from './upgrade/upgrade';
import { acquireInstanceLock } from './platform/daemon/instance-lock';
import { homeUidOf } from './platform/linux/mapped-users';
import { SleepTimes } from './platform/linux/sleep-times';
import { loadSchedulingPolicy } from './platform/linux/proc/process-snapshot';
import { loadClockLag } from './platform/linux/task-clocks';
import { TreeInspector } from './migration/source/tree-inspector';
import { IncomingMigrations } from './migration/target/incoming-migrations';
import { USAGE_REPORT_INTERVAL_MS, TaskHost } from './migration/tasks/task-host';
import { TaskMemoryQuota } from './migration/tasks/task-memory';
import {
  authorizeTaskUser,
  buildRunAsCommand,
  readTaskCredentials,
} from './migration/tasks/task-credentials';
import { ClusterProcfs } from './api/procfs/cluster-procfs';
import { SmoothedUsage } from './scheduling/balancing/smoothed-usage';
import { ClusterWatch } from './api/watch/cluster-watch';
import { RootAgentProcessSource } from './api/watch/process-source';
import { NodeWatch } from './api/watch/node-watch';
import { RootWorkload } from './scheduling/balancing/workload';
import { ProgressRequests } from './api/processes/progress-requests';
import { applyWorkerRestrictions } from './cluster/rpc/worker-placement';

const RESERVE_INTERVAL_MS = 10_000;
const READY_INTERVAL_MS = 100; // how often the file `ready` is updated while some node is not online

/**
 * Starts the root agent in four steps, each of which depends on the previous steps. Resolves once the agent
 * serves requests.
 *
 * @param onRemoved called when the node has been removed from the cluster and nothing needs the agent any
 *   more
 * @param extendStopTimeout asks the service manager to wait this many ms for the agent to stop
 * @returns a function that stops the agent; deputies, guests and other processes keep running. If the machine
 *   is shutting down, the guests leave first.
 */
export async function startRootAgent(
  liveConfig: LiveConfig,
  nativeDirectory: string,
  onRemoved: () => void,
  extendStopTimeout: (ms: number) => void,
): Promise<() => Promise<void>> {
  requireSupportedKernel(release());
  loadCertificateFilter(nativeDirectory); // before the first TLS context
  installNodeWorkarounds();
  const node = await openNode(liveConfig, nativeDirectory);
  const components = buildComponents(node);
  const reservedPids = await recover(components);
  limitWaitsForExec();
  node.table.refreshLimit = new RefreshLimit(() => performance.now());
  const stopServing = await serve(components, reservedPids, liveConfig, onRemoved, extendStopTimeout);
  return async () => {
    await stopServing();
    closeComponents(components);
    node.peers.close();
  };
}

// Step 1: sets up the node's directories, cluster identity and kernel resources.
async function openNode(liveConfig: LiveConfig, nativeDirectory: string) {
  const { config } = liveConfig;
  mkdirSync(config.paths.run, { recursive: true, mode: 0o755 });
  // A user who can list a directory can hold its kernel lock indefinitely, and so block this thread.
  chmodSync(config.paths.run, 0o711);
  acquireInstanceLock(config.paths.run); // first, because another agent may be using these directories
  for (const directory of reserveDirectories(config)) releaseReserveIfFull(directory);
  mkdirSync(config.paths.state, { recursive: true });
  // Only root can list or read the state. Users can only test whether a tree's record exists
  // (record-store.ts).
  chmodSync(config.paths.state, 0o711);
  await retireOtherHelpers(config.paths);
  const upgradeNotes = upgradeNode(liveConfig, false);
  const member = createClusterContext(config);
  for (const note of upgradeNotes) member.journal.add('note', note);
  raiseAgentPriority(member.log); // must run before any child process starts
  const pidCursor = new PidCursor(localRange(config.node.id), member.log);
  pidCursor.start(); // before starting helpers, so that their PIDs are in this node's range
  // keep the PIDs of checkpointed jobs free
  pidCursor.avoid(openJobStore(config.paths).neededPids(readBootId()));
  loadProcReader(nativeDirectory, (pid) =>
    member.log.warn({ pid }, 'a process is stalled inside execve or close; check its file systems'),
  );
  loadSchedulingPolicy(nativeDirectory);
  setProgramStarter(new Spawner(nativeDirectory, undefined, member.log).start);
  const nativeSockets = new NativeSockets(nativeDirectory, config.paths.state, member.log);
  const guestNamespace = await SupervisedNamespace.open(
    config.paths.run,
    nativeDirectory,
    config.node.id,
    (id) => killRelayEnvironment(nativeSockets, id),
  );
  const table = new ProcessTable(nativeDirectory, config.node.id);
  table.setGuestNamespace(guestNamespace.pidNamespace);
  const cgroups = new Cgroups();
  return {
    ...member,
    nativeDirectory,
    nativeSockets,
    dialingHelpers: new DialingHelpers(member.peers),
    pidCursor,
    guestNamespace,
    killRelay: new KillRelay(nativeSockets, guestNamespace, config.node.id),
    table,
    cgroups,
    idlePriority: new IdlePriority(cgroups.idleRoot),
    sleepTimes: new SleepTimes(loadClockLag(nativeDirectory)),
    files: new UserFiles(nativeDirectory, member.log),
  };
}

// Step 2: constructs the components and injects their dependencies. Their periodic work starts in step 4.
function buildComponents(node: Awaited<ReturnType<typeof openNode>>) {
  const { config, peers, journal, log, cgroups, failpoints, nativeSockets } = node;
  const frozenTrees = new FrozenTrees(config.paths, cgroups);
  const isOriginal = (pid: number): boolean => frozenTrees.hasOriginal(pid) || isKrgrun(pid);
  // The scheduler and the other components depend on each other. Closures break the cycle, and must not
  // be called before this function returns.
  const taskMemory = new TaskMemoryQuota();
  const taskHost = new TaskHost(
    {
      authorizeUser: (start) => authorizeTaskUser(node, start),
      admit: (start) => balancer.admitTask(start),
      recordArrival: (pid, isHere) => balancer.onArrivalFinished(pid, isHere),
    },
    taskMemory,
    (start) => buildRunAsCommand(node.nativeDirectory, cgroups, config, start),
  );
  const sandboxes = new Sandboxes(node, (id) =>
    agent.guests.allWithLeftBehind().some(({ record }) => record.sandbox?.id === id),
  );
  const fileServers = new FileServers(node, () => agent.remoteTrees.all().map(({ record }) => record));
  const agent: RootAgentContext = {
    ...node,
    sandboxes,
    fileServers,
    homeLocks: new HomeLocks(node, fileServers),
    homeSockets: new HomeSockets(node, fileServers),
    guests: new Guests(config.paths.state, nativeSockets, cgroups, journal, log),
    remoteTrees: new RemoteTrees(
      config.paths.state,
      nativeSockets,
      isOriginal,
      cgroups,
      peers,
      config.limits,
      journal,
      log,
      (tree, reason) => failedNodes.tryRestart(tree, reason),
    ),
    gpus: new GpuAllocations(node),
    departureImages: new DepartureImages(config.paths),
    bandwidth: new Bandwidth(),
    dirtyRates: new DirtyRates(),
    homeCooldowns: new HomeCooldowns(),
    migrationMetrics: new MigrationMetrics(),
    criuFeatures: new CriuFeatures(failpoints.command('criu-check', config.criu.command), journal, [
      join(node.nativeDirectory, 'krg-precopy'),
      'check',
    ]),
    criuHealth: createCriuHealth(node, (problem) => balancer.setCriuProblem(problem)),
    taskHost,
    tasks: new HomeTasks(
      {
        peers,
        localHost: taskHost,
        checkAccount: ({ uid, gid }) => whyAccountRefused(node, { uid, gid, groups: [] }),
      },
      journal,
      (spec) => balancer.place(spec),
      taskMemory,
      (krgrun) => readTaskCredentials(cgroups, krgrun),
    ),
  };
  agent.guests.nodeId = agent.peers.self.id;
  agent.guests.findHelperFailure = (sandbox, isRestartable) => sandboxes.findFailure(sandbox, isRestartable);
  sandboxes.onHelperExit = (id) => agent.guests.onHelperExit(id);
  agent.remoteTrees.fenceFiles = ({ fileServer, pid }) => agent.fileServers.fenceTree(fileServer, pid);
  agent.remoteTrees.barriersOf = (record) => relayBarriers(agent, record);

  const isMigrating = (process: NodeProcess): boolean => frozenTrees.containsProcess(process);
  const settings = new SchedulerSettings(config, calibrate);
  const automaticMigrations = new AutoMigration(
    () => settings.automatic,
    () => node.table,
    isMigrating,
  );
  const capabilities = new CapabilityStore(
    cgroups,
    () => peers.nodes.map(({ id }) => id),
    (process) => isMigrating(process) || frozenTrees.isInFreezer(process.outerPid),
    automaticMigrations,
    (process) => isHomeGpuInReach(agent, process),
    (uid) => homeUidOf(config, uid),
  );
  const postcopyServer = new PostcopyServer(agent, frozenTrees);
  const postcopyClient = new PostcopyClient(agent);
  const treeInspector = new TreeInspector(agent, frozenTrees, postcopyClient, automaticMigrations);
  const sourceOutcome = new SourceOutcome(agent, frozenTrees, postcopyServer);
  const inDoubtResolver = new InDoubtResolver(agent, frozenTrees, sourceOutcome, postcopyServer);
  const incomingMigrations = new IncomingMigrations(agent, postcopyClient, postcopyServer, () => balancer);
  const directSignals = new DirectSignals(agent, frozenTrees, (pid) =>
    incomingMigrations.incomingPids.includes(pid),
  );
  const outgoingMigrations = new OutgoingMigrations(
    agent,
    frozenTrees,
    treeInspector,
    sourceOutcome,
    directSignals,
  );

  const usage = new SmoothedUsage();
  const workload = new RootWorkload(
    agent,
    new Sampler(agent.table, agent.sleepTimes),
    new MigratableProcesses(agent, treeInspector, capabilities, (id) => balancer.featuresOf(id)),
    incomingMigrations,
    usage,
  );
  const balancer: Balancer = new Balancer(agent, settings, workload, (decision) => {
    // Tasks and processes have separate migration cost estimates.
    const costEstimator = taskHost.isRunning(decision.pid) ? taskHost : agent.bandwidth;
    return executeMigrationDecision(
      {
        context: agent,
        requests: migrations,
        balancer,
        recordDowntime: (downtimeMs) => costEstimator.recordMigration(downtimeMs),
        whyDeferred: (pid) => memoryGuard.whyReserved(pid),
      },
      decision,
    );
  });

  const accounting = new JobAccounting(agent);
  capabilities.on('changed', (process) => accounting.onCgroupChanged(process));
  const migrator: Pick<MigrationRequests, 'migrateAsSystem'> = {
    migrateAsSystem: (...request) => migrations.migrateAsSystem(...request),
  };
  const holds = new MemoryHolds(agent, frozenTrees, sourceOutcome);
  const jobWatch = new JobWatch(agent, capabilities, (pid) => queue.isRunning(pid));
  const memoryGuard: MemoryGuard = new MemoryGuard(
    agent,
    balancer,
    jobWatch,
    holds,
    migrator,
    incomingMigrations,
  );
  agent.guests.on('changed', () => memoryGuard.onJobStarted());
  capabilities.on('changed', () => memoryGuard.onJobStarted());
  const resumer = new Resumer(agent, balancer, frozenTrees, migrator);
  const queue: QueueService = new QueueService(agent, balancer, () => resumer.nodesForNewJobs());
  queue.learnFrom(accounting);
  balancer.countQueuedJobs = () => queue.waitingCount;
  const listing = new ProcessListing(
    agent,
    treeInspector,
    capabilities,
    (pid) => balancer.loadOf(pid),
    {
      directSignals,
      frozenTrees,
      incomingMigrations,
      postcopyClient,
    },
    (process) => queue.waitReasonOf(process) ?? memoryGuard.holdReasonOf(process.pid),
  );
  agent.table.hasMigrated = (pid) => agent.remoteTrees.findByProcess(pid) !== undefined;
  const callers = new CallerCheck(agent);
  const execPlacement = new ExecPlacement(agent, balancer, capabilities, callers);
  const requests = new ProcessRequests(agent, listing, balancer, capabilities, execPlacement);
  const coordinator = new Coordinator(agent, sourceOutcome, (pid) =>
    chooseNode(agent, { requests, balancer }, pid),
  );
  const failedNodes = new Failover(agent, coordinator, (isFit) => findLeastLoadedNode(balancer, isFit));
  const migrations: MigrationRequests = new MigrationRequests(agent, coordinator, requests);
  serveRecalls(agent, (pid, target, reason) => migrations.migrateAsSystem(pid, target, reason));
  const preExecMigrations = new PreExecMigrations(
    agent,
    migrations,
    requests,
    (pid) => frozenTrees.get(pid) !== undefined,
  );
  const restarts = new Restarts(agent, requests);
  const nodeWatch = new NodeWatch(
    agent,
    new RootAgentProcessSource(agent, listing, usage, coordinator, capabilities),
  );
  const runServer = new RunServer(
    agent,
    capabilities,
    new RemoteExec(agent),
    execPlacement,
    balancer,
    preExecMigrations,
    restarts,
    callers,
    queue,
    accounting,
    frozenTrees,
  );
  return {
    agent,
    accounting,
    queue,
    memoryGuard,
    resumer,
    callers,
    frozenTrees,
    capabilities,
    postcopyServer,
    postcopyClient,
    treeInspector,
    sourceOutcome,
    outgoingMigrations,
    directSignals,
    inDoubtResolver,
    incomingMigrations,
    balancer,
    listing,
    execPlacement,
    requests,
    coordinator,
    migrations,
    preExecMigrations,
    restarts,
    runServer,
    nodeWatch,
    clusterWatch: new ClusterWatch(agent, balancer, nodeWatch),
  };
}

function createCriuHealth(
  { config, nativeDirectory, cgroups, journal }: Awaited<ReturnType<typeof openNode>>,
  onChange: (problem: string) => void,
): CriuHealth {
  const directory = join(config.paths.run, 'self-test');
  return new CriuHealth({
    settings: config.criu,
    range: testedCriuRange(),
    nativeDirectory,
    cacheFile: join(config.paths.run, 'criu-self-test'),
    journal,
    selfTest: () =>
      runSelfTest({ command: config.criu.command, nativeDirectory, directory, cgroups, cgroup: 'self-test' }),
    onChange: ({ obstacle }) => onChange(obstacle?.message ?? ''),
  });
}

type Components = ReturnType<typeof buildComponents>;

// Closes the connections to deputies, guests and memory transfers. All of those keep running, and the next
// agent reconnects.
function closeComponents({ agent, accounting, runServer, postcopyClient, postcopyServer }: Components): void {
  for (const part of [
    accounting,
    runServer,
    agent.files,
    agent.tasks,
    agent.taskHost,
    agent.remoteTrees,
    agent.guests,
    agent.sandboxes,
    agent.fileServers,
    postcopyClient,
    postcopyServer,
    agent.killRelay,
    agent.nativeSockets,
  ])
    part.close();
}

// Step 3: recovers from an earlier agent. Reads the records, reconnects to the recorded processes, and then
// kills whatever has no record. Must finish before the agent serves requests, or a caller would be told that
// a process is not on this node.
async function recover({
  agent,
  accounting,
  frozenTrees,
  inDoubtResolver,
  postcopyServer,
  incomingMigrations,
}: Components): Promise<ReservedPids> {
  agent.remoteTrees.load(); // first, because the other steps query the home records
  accounting.adopt();
  await agent.fileServers.adopt();
  await agent.homeSockets.adopt(agent.remoteTrees.all().map(({ record }) => record));
  frozenTrees.adopt();
  // After frozenTrees, because whether post-copy memory can be released depends on which processes are not
  // deputies yet.
  await postcopyServer.adopt();
  await agent.guests.adopt(
    async ({ sandbox, pid }) => {
      if (sandbox !== undefined) await agent.sandboxes.adopt(sandbox, pid);
    },
    (record, shim) => incomingMigrations.adoptPaused(record, shim),
    (record, shim) => incomingMigrations.adoptRunning(record, shim),
  );
  // After frozenTrees, postcopyServer and guests, because this step kills the shims, guests and krg-pages
  // processes that none of the three knows, and thaws guests that are frozen without a record.
  await removeLeftovers(agent, { frozen: frozenTrees, postcopyServer });
  // After frozenTrees and postcopyServer, because this step reconnects only to the krg-pages processes that
  // the post-copy server does not own.
  await inDoubtResolver.adopt();
  releaseFormerMembers(agent);
  return ReservedPids.start(agent); // avoids this node's PIDs that are still in use on other nodes
}

// Step 4: opens the listeners for other agents and then for local users, and starts the periodic work.
// Returns a function that stops both.
async function serve(
  components: Components,
  reservedPids: ReservedPids,
  liveConfig: LiveConfig,
  onRemoved: () => void,
  extendStopTimeout: (ms: number) => void,
): Promise<() => Promise<void>> {
  const { agent, balancer, capabilities, requests, migrations, preExecMigrations, restarts, runServer } =
    components;
  const { remoteTrees, guests, config, gossip, journal, tasks, taskHost } = agent;
  const isIdle = (): boolean =>
    guests.allWithLeftBehind().length + remoteTrees.all().length + tasks.count + taskHost.count === 0;
  const membership = await startMembership(agent, isIdle, onRemoved);
  const attributeSync = new AttributeSync(agent, components.frozenTrees);
  const homeLimits = new LimitSync(agent, components.frozenTrees);
  const checkpoints = new Checkpoints(agent, components);
  revokeStaleStreamAccess(agent.config.paths.run);
  const jobs = new Jobs(agent, { ...components, checkpoints, requests });
  const drainService = new DrainService({ ...components, checkpoints, jobs });
  const workstation = new Workstation(components, drainService);
  const netboot = new Netboot(agent, (action) =>
    membership.requests.manageJoinRequests({
      action,
      approvalCode: '',
      machineCount: 0,
      seconds: 0,
      remember: false,
    }),
  );
  const pidHolders = new PidHolders(agent.peers, requests);
  const services = {
    pidHolders,
    requests,
    migrations,
    drainService,
    workstation,
    homeLimits,
    scheduler: new SchedulerRequests(
      agent,
      balancer,
      capabilities,
      workstation,
      (process) => components.queue.waitReasonOf(process) ?? components.memoryGuard.holdReasonOf(process.pid),
    ),
    membership: membership.requests,
    signals: new Signals(agent, attributeSync, components.directSignals, pidHolders),
    history: new HistoryRequests(agent.config, agent.peers, components.accounting.history),
    waits: new ProcessWaits(agent, components.directSignals, pidHolders),
    power: new PowerControl(agent, drainService, () => jobs.checkpointAll()),
    inventory: new Inventory(agent.peers, (id) => gossip.failureDetector.isReachable(id)),
    progress: new ProgressRequests(agent, { ...components, checkpoints }),
    checkpoints,
    jobs,
    netboot,
  };
  // Before the first tree arrives, which would otherwise get no filter.
  await agent.killRelay.start(
    new GuestKills(agent, services.signals, components.callers, components.directSignals).handle,
  );
  const clusterProcfs = new ClusterProcfs(agent, components.listing, components.callers);
  const peerServer = await servePeers(
    { ...components, ...services, viewSource: clusterProcfs.source, roster: membership.exchange },
    agent.identity,
    (accept) => openClusterPort(agent, accept),
  );
  components.agent.journal.ownerOf = (pid) => {
    const user = components.agent.remoteTrees.findByProcess(pid)?.user;
    return typeof user === 'object' ? user.uid : components.agent.table.byPid(pid)?.uid;
  };
  const toolServices = localServiceFactory({
    ...services,
    liveConfig,
    restarts,
    clusterWatch: components.clusterWatch,
  });
  const localService = new LocalService(toolServices, (caller) => [createTasksService(tasks, caller)]);
  const krgdSocket = join(config.paths.run, 'krgd.sock');
  const socketListener = new SocketListener(
    agent.nativeDirectory,
    [
      { path: krgdSocket, service: localService },
      {
        path: join(config.paths.run, 'command.sock'),
        service: new CommandServer(toolServices, krgdSocket, () => components.agent.table.all().length),
      },
      { path: join(config.paths.run, 'run.sock'), service: runServer },
      { path: join(config.paths.run, 'view.sock'), service: clusterProcfs.server },
    ],
    components.callers,
    agent.log,
  );
  await socketListener.open();
  clusterProcfs.mount(); // needs view.sock
  const stopWorkstation = workstation.start(); // first, so that a reclaimed node never appears open
  balancer.start(); // other nodes now learn of this node, and may call immediately
  await remoteTrees.adopt(); // needs the peer listener, because some guests run on this node
  preExecMigrations.recover(); // reports the outcome to callers that were waiting for a migration
  components.queue.adopt();
  void agent.criuFeatures.probe();
  // The first CRIU run after a boot probes the kernel. The self-test waits, to reuse the cached results.
  void agent.criuFeatures.probed.then(() => agent.criuHealth.check());
  netboot.resume();
  liveConfig.attach({
    journal,
    setBalance: (on) => requests.setLocalBalance(on),
    configure: () => balancer.configure(),
    runtimeOverrides: () => runtimeOverrides(config, balancer),
  });
  const stopWatchingLogind = watchLogind(agent, drainService);
  const stops = [
    ...periodicWork(components, reservedPids, attributeSync, homeLimits).map(
      ({ intervalMs, work, isActive }) => every(intervalMs, agent.log, work, isActive),
    ),
    ...membership.loops,
    jobs.start(),
    stopWorkstation,
    watchEvictionNotice(agent, drainService),
    components.nodeWatch.start(agent.log),
    components.clusterWatch.start(),
    announceReady(agent, balancer),
    serveMetrics(agent, {
      nodes: () => balancer.nodes(),
      frozenCount: () => components.frozenTrees.all().length,
    }),
  ];
  journal.add(
    'node',
    `${config.node.name} is up, automatic migration is ${balancer.schedulerState.balance ? 'on' : 'off'}`,
  );
  return async () => {
    stopWatchingLogind(); // first, because logind stops during a shutdown
    await drainIfSystemStops(agent, drainService, extendStopTimeout);
    for (const stop of stops) stop();
    balancer.stop();
    await netboot.close();
    await gossip.stop();
    for (const listener of [socketListener, localService, peerServer, membership]) listener.close();
    agent.remoteTrees.flushRecords();
  };
}

// Listens on all addresses of the machine, because the node's address can change while no agent runs.
async function openClusterPort(
  { config, log, nativeDirectory, peers }: RootAgentContext,
  accept: (socket: Socket) => void,
): Promise<PeerListener> {
  const { port } = peers.self;
  const address = isIPv6(await resolveAddress(peers.self.address)) ? '::' : '0.0.0.0';
  const directory = endpointDirectory(config.paths.run);
  const dispatcher = await Dispatcher.start({ nativeDirectory, directory, address, port, log, accept });
  return { close: () => (peers.isSelfRemoved ? dispatcher.release() : dispatcher.close()) };
}

function reserveDirectories({ paths }: Config): string[] {
  return [paths.run, paths.lib].filter((directory) => existsSync(directory));
}

interface PeriodicWork {
  readonly intervalMs: number;
  readonly work: () => void | Promise<void>;
  /** While this function returns false, the work runs at most once per second. */
  readonly isActive?: () => boolean;
}

function periodicWork(
  {
    agent,
    queue,
    accounting,
    memoryGuard,
    resumer,
    balancer,
    frozenTrees,
    inDoubtResolver,
    postcopyClient,
    postcopyServer,
    capabilities,
    execPlacement,
  }: Components,
  reservedPids: ReservedPids,
  attributeSync: AttributeSync,
  homeLimits: LimitSync,
): PeriodicWork[] {
  const { remoteTrees, fileServers, peers, sandboxes, taskHost } = agent;
  const orphans = new OrphanedGuests(agent, frozenTrees);
  const stoppedDeputies = new StoppedDeputies(remoteTrees, agent.table, agent.nativeDirectory);
  const parentLinks = new ParentLinks(agent.table, agent.nativeDirectory);
  remoteTrees.signalParent = (tree, signal) => parentLinks.signalParent(tree, signal);
  return [
    {
      intervalMs: RESERVE_INTERVAL_MS,
      work: () => reserveDirectories(agent.config).forEach(ensureReserveFile),
    },
    // Bounds how long a guest keeps running after its deputy is stopped.
    {
      intervalMs: 200,
      work: () => stoppedDeputies.forwardStops(),
      isActive: () => remoteTrees.all().length > 0,
    },
    // Bounds how long a guest keeps its parent's PID after the parent has exited.
    {
      intervalMs: 1000,
      work: () => parentLinks.reportOrphans(remoteTrees.all()),
      isActive: () => remoteTrees.all().length > 0,
    },
    // Resolves frozen trees whose migration outcome is unknown. The trees stay frozen until then.
    {
      intervalMs: 250,
      work: () => inDoubtResolver.check(performance.now()),
      isActive: () => frozenTrees.all().length > 0,
    },
    // Bounds how long a change of a deputy's attributes takes to reach the guest.
    { intervalMs: 1000, work: () => attributeSync.poll() },
    { intervalMs: 2000, work: () => homeLimits.poll(), isActive: () => remoteTrees.all().length > 0 },
    { intervalMs: 1000, work: () => remoteTrees.check(awakeMs()) },
    { intervalMs: 1000, work: () => orphans.check(awakeMs()) },
    // Post-copy: the client detects that a source has lost the memory. The server releases memory that is no
    // longer needed, in case the notification was lost.
    { intervalMs: 1000, work: () => postcopyClient.check(awakeMs()) },
    { intervalMs: 1000, work: () => postcopyServer.check() },
    // Stops the file servers that no migrated process needs any more.
    {
      intervalMs: 500,
      work: () => fileServers.stopIdle(performance.now()),
      isActive: () => fileServers.hasCleanupWork,
    },
    { intervalMs: WAKE_INTERVAL_MS, work: () => memoryGuard.wake() },
    { intervalMs: 250, work: () => resumer.resumeNext(), isActive: () => resumer.hasSuspendedJobs },
    { intervalMs: 5000, work: () => resumer.removeUnusedImages() },
    { intervalMs: 50, work: () => queue.dispatch(), isActive: () => queue.hasWaitingJobs },
    { intervalMs: 1000, work: () => queue.exchange.exchangeReports() },
    { intervalMs: 1000, work: () => queue.adoptArrivals(), isActive: () => agent.guests.all().length > 0 },
    { intervalMs: 250, work: () => queue.measure(), isActive: () => queue.hasJobs },
    { intervalMs: 2000, work: () => superviseGuestNamespace(agent).then(() => agent.killRelay.reconnect()) },
    {
      intervalMs: 1000,
      work: () => agent.departureImages.removeUnused(agent.remoteTrees),
      isActive: () => agent.departureImages.hasCleanupWork,
    },
    {
      intervalMs: 1000,
      work: () => sandboxes.stopAbandoned(performance.now()),
      isActive: () => sandboxes.count > 0,
    },
    { intervalMs: 1000, work: () => sandboxes.sampleFileWaits(), isActive: () => sandboxes.count > 0 },
    // After this agent has started, polls the other nodes until they report which PIDs are in use.
    {
      intervalMs: 1000,
      work: () => reservedPids.poll(awakeMs(), (id, sinceMs) => balancer.guestCountOf(id, sinceMs)),
    },
    // awakeMs() is a clock that omits the agent's stalls, and treats a long gap between calls as a stall.
    // The function is therefore also called here, in case the other loops are waiting for replies.
    { intervalMs: 1000, work: () => void (awakeMs(), peers.dropStuckClients(performance.now())) },
    {
      intervalMs: USAGE_REPORT_INTERVAL_MS,
      work: () => taskHost.reportUsage(),
      isActive: () => taskHost.count > 0,
    },
    // Notices a repaired or replaced CRIU, so that the node's published state follows.
    { intervalMs: 5000, work: async () => void (await agent.criuHealth.check()) },
    { intervalMs: 10_000, work: () => balancer.persistMacAddresses() },
    // An empty cgroup uses almost no resources, so the cleanup can be infrequent.
    {
      intervalMs: 10_000,
      work: () => {
        const inUse = new Set([...frozenTrees.origins(), ...accounting.cgroupsInUse()]);
        capabilities.removeEmptyCgroups(inUse);
        agent.cgroups.removeEmptyTaskCgroups(inUse);
        return execPlacement.refresh();
      },
    },
  ];
}

// Chooses the target for `migrate PID balance`: the allowed online node with the lowest load relative to its
// CPU count and speed. The result may be the process's current node.
async function chooseNode(
  agent: RootAgentContext,
  { requests, balancer }: { requests: ProcessRequests; balancer: Balancer },
  pid: number,
): Promise<ClusterNode | undefined> {
  const {
    allow = [],
    deny = [],
    uid,
  } = (await requests.clusterProcesses({ pids: [pid], withReasons: false, withRelatives: false, node: 0 }))
    .processes?.[0] ?? {};
  const userSets = { deny, ...(allow.length === 0 ? {} : { allow }) };
  const sets = applyWorkerRestrictions(userSets, agent.peers, pid, () => uid === 0);
  const best = findLeastLoadedNode(balancer, (id) => mayRunOn(sets, id));
  return agent.peers.nodes.find(({ id }) => id === best);
}

// Maintains the file `ready`, which lists the names of the online nodes, one per line. The file exists once
// the agent serves requests.
function announceReady({ config, log, peers }: RootAgentContext, balancer: Balancer): () => void {
  const file = join(config.paths.run, 'ready');
  rmSync(file, { force: true });
  let written: readonly string[] | undefined;
  const write = (): void => {
    const names = balancer.onlineNodeNames().map((name) => `${name}\n`);
    if (names.join('') === written?.join('')) return;
    replaceFile(file, names.join(''), { mode: 0o644 });
    written = names;
  };
  write();
  return every(READY_INTERVAL_MS, log, write, () => (written?.length ?? 0) < peers.nodes.length);
}

// The kernel kills all guests together with krg-init, and their home nodes find them lost.
async function superviseGuestNamespace({ guestNamespace, journal, table }: RootAgentContext): Promise<void> {
  if (!(await guestNamespace.restartIfDead())) return;
  table.setGuestNamespace(guestNamespace.pidNamespace);
  journal.add('error', "krg-init exited, which killed this node's guests, and was restarted");
}
