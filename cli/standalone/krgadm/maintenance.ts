// `krgadm nodes reboot` and `krgadm cluster upgrade`: migrate a node's guests (processes of other home nodes)
// away, perform the maintenance, and migrate the same guests back. A reboot kills the processes whose home is
// that node, wherever they run, so such processes can block the reboot (see `checkRebootSafe` and
// docs/admin/operations.md).
import { spawn } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import type {
  DrainEvent__Output as ExpelEvent,
  Job__Output as Job,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import { formatRefusal, ok, refusal, refuse, type Refusal, type Result } from '../../../proto/errors';
import { parseNode, parseNodeList } from '../../../proto/node-list';
import { homeNode, homeOf } from '../../../proto/pid';
import type { LocalAgent } from '../../in-agent/agent-client';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { isRootlessNode } from '../../format/node-table';
import { printable } from '../../format/printable';
import { withAgent } from '../connection';
import { krgCommand } from '../shell-plan';
import { whileDrained, type DrainResult } from './drain';
import { withDurableTerminal, type DurableTerminal } from './durable-terminal';
import { withProgress } from '../../in-agent/progress';

const POLL_INTERVAL_MS = 500;
const DEFAULT_WAIT_S = 900; // server firmware can take minutes to boot
// How long a node that has just started may be unreachable or refuse guests before krgadm gives up.
const STARTUP_GRACE_MS = 20_000;
// How long to repeat a process listing that a busy node has missed. The agent waits only 2 s for each listing.
const LISTING_TIMEOUT_MS = 60_000;
const MAX_LISTED_PROGRAMS = 3;
const REBOOT_REQUIRED_FILE = '/run/reboot-required'; // created by Debian packages
const REBOOT_REQUIRED_STATUS = 3; // exit status of the remote check for that file
const OUTPUT_DRAIN_MS = 1000; // time to read a command's last output after its exit
const IGNORE_SIGHUP_SCRIPT = 'trap "" HUP; exec "$0" "$@"';

export interface MaintenanceOptions {
  readonly nodes?: string;
  readonly force?: boolean;
  /** The number of seconds to wait for a node to come back after a reboot. */
  readonly wait?: string;
}

export interface UpgradeOptions extends MaintenanceOptions {
  readonly command?: string;
  readonly reboot?: boolean;
}

export interface MaintenancePlan {
  readonly command?: string | undefined;
  /** For a diskless node: the image to boot into. */
  readonly image?: string;
  readonly reboots: 'always' | 'wanted';
  readonly force: boolean;
  readonly waitS: number;
}

/** Drains and reboots a node. Returns exit status 0 once the node is online again, or 1 on failure. */
export function rebootNode(name: string, options: MaintenanceOptions, terminal: Terminal): Promise<number> {
  return withDurableTerminal(terminal, (durableTerminal) => runReboot(name, options, durableTerminal));
}

async function runReboot(
  name: string,
  { force = false, wait }: MaintenanceOptions,
  terminal: DurableTerminal,
): Promise<number> {
  const waitS = parseWaitSeconds(wait);
  if (!waitS.ok) return reportRefusal(waitS.error, terminal);
  return withAgent(async (agent) => {
    const cluster = await listNodesAndSelf(agent);
    if (!cluster.ok) return reportRefusal(cluster.error, terminal);
    const node = parseNode(name, cluster.value.nodes);
    if (!node.ok) return reportRefusal(node.error, terminal);
    const done = await maintainNode(
      agent,
      node.value,
      cluster.value.self,
      { reboots: 'always', force, waitS: waitS.value },
      terminal,
    );
    return done.ok ? 0 : reportRefusal(done.error, terminal);
  });
}

/**
 * Runs a command on each selected node in turn, the local node last. Rootless and offline nodes are skipped.
 * Returns exit status 0 if every selected node that is not rootless is done. No further node is started after
 * a node fails or does not come back, or after the terminal hangs up.
 */
export function upgradeCluster(options: UpgradeOptions, terminal: Terminal): Promise<number> {
  return withDurableTerminal(terminal, (durableTerminal) => runUpgrade(options, durableTerminal));
}

async function runUpgrade(
  { command, reboot = false, force = false, wait, nodes }: UpgradeOptions,
  terminal: DurableTerminal,
): Promise<number> {
  const waitS = parseWaitSeconds(wait);
  if (!waitS.ok) return reportRefusal(waitS.error, terminal);
  if (command === undefined || command.trim() === '')
    return reportRefusal(refusal('upgrade-needs-command'), terminal);
  return withAgent(async (agent) => {
    const cluster = await listNodesAndSelf(agent);
    if (!cluster.ok) return reportRefusal(cluster.error, terminal);
    const { self } = cluster.value;
    const chosen = nodes === undefined ? ok(cluster.value.nodes) : parseNodeList(nodes, cluster.value.nodes);
    if (!chosen.ok) return reportRefusal(chosen.error, terminal);
    const machines = chosen.value.filter((node) => !isRootlessNode(node));
    const down = machines.filter(({ state }) => state !== 'online');
    const waiting = machines
      .filter(({ state }) => state === 'online')
      .sort((left, right) => Number(left.id === self) - Number(right.id === self));
    const plan: MaintenancePlan = {
      command,
      reboots: reboot ? 'always' : 'wanted',
      force,
      waitS: waitS.value,
    };
    const status = await maintainSequentially(agent, waiting, self, plan, terminal);
    for (const { name, state } of down) terminal.printError(`${name} is ${state} and was skipped`);
    return down.length > 0 ? 1 : status;
  });
}

/**
 * Decides whether to skip the remaining nodes, given the number of completed nodes and the failures so far.
 */
type ShouldStop = (done: number, failures: readonly Refusal[]) => boolean;

/**
 * Maintains the nodes one at a time, prints a summary, and returns the exit status. By default the run stops
 * at the first failure.
 */
export async function maintainSequentially(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  plan: MaintenancePlan,
  terminal: DurableTerminal,
  shouldStop: ShouldStop = (_done, failures) => failures.length > 0,
): Promise<number> {
  const waiting = [...nodes];
  const done: string[] = [];
  const failed = new Map<string, Refusal>();
  let status = 0;
  while (!terminal.isDisconnected() && !shouldStop(done.length, [...failed.values()])) {
    const node = waiting.shift();
    if (node === undefined) break;
    terminal.print(`${node.name}:\n`);
    const outcome = await maintainNode(agent, node, self, plan, terminal);
    if (outcome.ok) done.push(node.name);
    else {
      failed.set(node.name, outcome.error);
      terminal.printError(formatRefusal(outcome.error));
    }
    if (!outcome.ok || outcome.value === 'wants-reboot') status = 1;
  }
  const summary = [
    `done: ${formatNames(done)}`,
    ...(failed.size > 0 ? [`failed: ${formatNames([...failed.keys()])}`] : []),
    ...(waiting.length > 0 ? [`not started: ${formatNames(waiting.map(({ name }) => name))}`] : []),
  ];
  if (summary.length === 1) terminal.print(`${summary.join('')}\n`);
  else terminal.printError(summary.join('; '));
  return waiting.length > 0 ? 1 : status;
}

/** Parses the `--wait` option. Returns the default if `text` is undefined. */
export function parseWaitSeconds(text: string | undefined): Result<number> {
  if (text === undefined) return ok(DEFAULT_WAIT_S);
  return /^[1-9]\d{0,5}$/.test(text)
    ? ok(Number(text))
    : refuse('invalid-reboot-wait', { value: JSON.stringify(text) });
}

function formatNames(names: readonly string[]): string {
  return names.length === 0 ? 'none' : names.join(', ');
}

/** Returns all nodes and the ID of the local node. */
export async function listNodesAndSelf(
  agent: LocalAgent,
): Promise<Result<{ readonly nodes: readonly NodeStatus[]; readonly self: number }>> {
  const [reply, config] = [await agent.nodes(), await agent.config()];
  if (!reply.ok) return reply;
  if (!config.ok) return config;
  const self = Number(config.value.values.find(({ key }) => key === 'node.id')?.value);
  return ok({ nodes: reply.value.nodes, self });
}

/** `wants-reboot` means that the maintenance is complete except for a required reboot. */
type MaintenanceOutcome = 'done' | 'wants-reboot';

// Maintains one node: drains the guests, runs the command, reboots if necessary, and migrates the guests
// back.
async function maintainNode(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  plan: MaintenancePlan,
  terminal: DurableTerminal,
): Promise<Result<MaintenanceOutcome>> {
  const { name } = node;
  const preflightRefusal = await checkMaintainable(agent, node, self, plan);
  if (preflightRefusal !== undefined) return refused(preflightRefusal);
  const guests: ExpelEvent[] = [];
  const withoutGuests = (
    action: () => Promise<Result<MaintenanceOutcome>>,
  ): Promise<Result<MaintenanceOutcome>> =>
    whileDrained(
      agent,
      [{ node: String(node.id), guestsOnly: true, cordon: true }],
      terminal,
      async (drained) => {
        guests.push(...drained.migrated);
        const obstacle = checkDrained(name, drained, plan.force);
        return obstacle === undefined ? action() : refused(obstacle);
      },
    );
  const commandResult =
    plan.command === undefined
      ? ok('wants-reboot' as const)
      : await withoutGuests(() => runUpgradeCommand(agent, node, plan, terminal));
  const outcome =
    commandResult.ok && commandResult.value === 'wants-reboot'
      ? await reboot(agent, node, self, plan, terminal, withoutGuests)
      : commandResult;
  if (!outcome.ok && outcome.error.kind === 'unreachable') return outcome;
  const untilMs = performance.now() + STARTUP_GRACE_MS;
  const isInterrupted = await untilInterrupt(async (stop) => {
    for (const guest of guests) await migrateBack(agent, guest, node, untilMs, stop, terminal);
    return stop.aborted;
  });
  return isInterrupted && outcome.ok ? refuse('guest-return-interrupted', { node: name }) : outcome;
}

/**
 * Runs `action` with an abort signal that fires on the first SIGINT. A second SIGINT terminates the process
 * immediately.
 */
export async function untilInterrupt<T>(action: (stop: AbortSignal) => Promise<T>): Promise<T> {
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  process.once('SIGINT', interrupt);
  try {
    return await action(stop.signal);
  } finally {
    process.off('SIGINT', interrupt);
  }
}

// Checks for obstacles before anything is changed. Returns undefined if the maintenance can start.
async function checkMaintainable(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  { command, reboots, force }: MaintenancePlan,
): Promise<Refusal | undefined> {
  const { name, state } = node;
  if (state !== 'online') return refusal('maintenance-node-offline', { node: name, state });
  if (isRootlessNode(node)) return refusal('rootless-node', { node: name });
  const willReboot = command === undefined || (reboots === 'always' && node.id !== self);
  return willReboot ? checkRebootSafe(agent, node, self, force) : undefined;
}

function checkDrained(
  name: string,
  { obstacle, forbidden, isInterrupted }: DrainResult,
  force: boolean,
): Refusal | undefined {
  if (forbidden !== undefined) return forbidden;
  if (isInterrupted) return refusal('maintenance-interrupted', { node: name });
  if (obstacle === undefined || force) return undefined;
  return refusal('maintenance-drain-incomplete', { node: name, obstacle });
}

async function runUpgradeCommand(
  agent: LocalAgent,
  node: NodeStatus,
  { command = '', reboots }: MaintenancePlan,
  terminal: DurableTerminal,
): Promise<Result<MaintenanceOutcome>> {
  const { id, name } = node;
  const status = await runOn(node, command, terminal, terminal.isDisconnected() ? 'ignore' : 'inherit');
  if (status !== 0)
    return typeof status === 'string'
      ? refuse('upgrade-command-killed', { signal: status, node: name })
      : refuse('upgrade-command-failed', { status, node: name });
  if (reboots === 'always') return ok('wants-reboot');
  const nodeState = await waitUntilOnline(agent, id, STARTUP_GRACE_MS); // upgrading krg restarts the agent
  if (nodeState === 'interrupted') return refuse('upgrade-interrupted', { node: name });
  const rebootStatus = await runOn(
    node,
    `[ ! -e ${REBOOT_REQUIRED_FILE} ] || exit ${REBOOT_REQUIRED_STATUS}`,
    terminal,
    'ignore',
  );
  if (rebootStatus === 0) return ok('done');
  return rebootStatus === REBOOT_REQUIRED_STATUS
    ? ok('wants-reboot')
    : refuse('reboot-check-failed', { node: name });
}

// Reboots a node and waits for its return. The node is drained first even if an upgrade has just drained it,
// because an agent that restarted during the upgrade has forgotten that it must refuse guests.
async function reboot(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  { command, force, waitS, image }: MaintenancePlan,
  terminal: Terminal,
  withoutGuests: (action: () => Promise<Result<MaintenanceOutcome>>) => Promise<Result<MaintenanceOutcome>>,
): Promise<Result<MaintenanceOutcome>> {
  const obstacle = await checkRebootSafe(agent, node, self, force);
  if (obstacle !== undefined && (node.id !== self || command === undefined)) return refused(obstacle);
  if (obstacle !== undefined) {
    terminal.printError(formatRefusal(obstacle)); // the command succeeded; only the reboot is left
    return ok('wants-reboot');
  }
  const nodeState = await waitUntilOnline(agent, node.id, STARTUP_GRACE_MS);
  if (nodeState === 'interrupted') return refuse('reboot-interrupted', { node: node.name });
  const jobs = (await listJobs(agent)).restartable.filter(({ pid }) => homeNode(pid) === node.id);
  const rebootResult = await withoutGuests(async () => {
    // The drain can take minutes, and the node's users can start programs in that time.
    const lateObstacle = await checkRebootSafe(agent, node, self, force);
    if (lateObstacle !== undefined) return refused(lateObstacle);
    if (jobs.length > 0)
      terminal.print(
        `jobs that will restart from a checkpoint when ${node.name} is back: ${jobs.map(({ pid }) => pid).join(', ')}\n`,
      );
    const reply = await agent.power('reboot', String(node.id), image === undefined ? undefined : { image });
    return reply.ok ? ok('done') : reply;
  });
  return rebootResult.ok ? awaitBoot(agent, node, waitS, terminal) : rebootResult;
}

function refused(error: Refusal): Result<never> {
  return { ok: false, error };
}

// Returns a refusal if the node is the local node or, unless forced, if the reboot would kill processes whose
// home is that node. Only remote and automatically migratable processes count, and restartable jobs do not.
async function checkRebootSafe(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  force: boolean,
): Promise<Refusal | undefined> {
  const { id, name } = node;
  if (id === self) return refusal('reboot-own-node', { node: name });
  if (force) return undefined;
  const listing = await untilInterrupt((stop) => listBeforeReboot(agent, node, stop));
  if (!listing.ok) return listing.error;
  const homeProcesses = listing.value.processes.filter(
    (process) => treeHomeOf(process) === id && (process.autoMigratable || process.node !== id),
  );
  const pids = new Set(homeProcesses.map(({ pid }) => pid));
  // An unrelated process can have the PID of a pending job.
  const jobs = new Set(listing.value.jobs.flatMap(({ pid, state }) => (state === 'pending' ? [] : pid)));
  const roots = homeProcesses.filter(({ pid, ppid }) => !pids.has(ppid) && !jobs.has(pid));
  if (roots.length === 0) return undefined;
  const named = roots.slice(0, MAX_LISTED_PROGRAMS).map(({ pid, comm }) => `${pid} (${comm})`);
  const more = roots.length > MAX_LISTED_PROGRAMS ? [`${roots.length - MAX_LISTED_PROGRAMS} more`] : [];
  return refusal('reboot-would-kill', { node: name, processes: [...named, ...more].join(', ') });
}

// A child that has migrated with its parent depends on the home node of its tree, and no longer on the node
// where the child was forked.
function treeHomeOf({ home, treeRoot }: Process): number {
  return homeOf(treeRoot) ?? home;
}

// Lists the cluster's processes and restartable jobs. Repeats the listing until every node that may run a
// process of `node` has answered, for at most `LISTING_TIMEOUT_MS`.
async function listBeforeReboot(
  agent: LocalAgent,
  { id, name }: NodeStatus,
  stop: AbortSignal,
): Promise<Result<{ readonly processes: readonly Process[]; readonly jobs: readonly Job[] }>> {
  const untilMs = performance.now() + LISTING_TIMEOUT_MS;
  for (;;) {
    const [listing, jobs, cluster] = await Promise.all([
      agent.listProcesses({ pids: [], withReasons: false, node: 0 }),
      listJobs(agent),
      agent.nodes(),
    ]);
    if (stop.aborted) return refuse('reboot-interrupted', { node: name });
    if (!listing.ok) return listing;
    if (!cluster.ok) return cluster;
    const unreachable = new Set([...listing.value.unreachable, ...jobs.unreachable]);
    const silentNodes = nodesThatMustAnswer(id, cluster.value.nodes)
      .map((node) => node.name)
      .filter((nodeName) => unreachable.has(nodeName));
    if (silentNodes.length === 0) return ok({ processes: listing.value.processes, jobs: jobs.restartable });
    if (performance.now() > untilMs)
      return refuse('reboot-processes-unknown', { node: name, silentNodes: formatNames(silentNodes) });
    await pause(POLL_INTERVAL_MS);
  }
}

// Returns the nodes without which a listing may lack processes of the node `home`. The home node itself lists
// its tasks, and its processes on nodes that are down. A worker counts only while the home node has
// remote processes, so that a PC that has just been switched off does not block every reboot in the cluster.
function nodesThatMustAnswer(home: number, nodes: readonly NodeStatus[]): NodeStatus[] {
  const hasRemoteProcesses = nodes.some(({ id, remoteCount }) => id === home && remoteCount > 0);
  return nodes.filter((node) => {
    const isUp = node.state === 'online' || node.state === 'suspect';
    return node.id === home || (isUp && !isRootlessNode(node) && (!node.worker || hasRemoteProcesses));
  });
}

// Returns the jobs that restart automatically from a checkpoint when their home node is back (the
// checkpointed jobs of non-root users), and the names of the nodes that did not answer. Returns no jobs if the
// agent does not respond.
async function listJobs(
  agent: LocalAgent,
): Promise<{ readonly restartable: readonly Job[]; readonly unreachable: readonly string[] }> {
  const reply = await agent.jobs();
  const { jobs, unreachable } = reply.ok ? reply.value : { jobs: [], unreachable: [] };
  return {
    restartable: jobs.filter(({ uid, checkpointAgeMs }) => uid !== 0 && checkpointAgeMs > 0),
    unreachable,
  };
}

// Runs a shell command as root on a node, with that node's own files. The command is locked to the node,
// because after a migration the command would act on the wrong machine. Like krgadm, the command ignores
// SIGHUP.
//
// @returns the exit status, or the name of the signal that killed the command
function runOn(
  { id }: NodeStatus,
  command: string,
  terminal: Terminal,
  stdin: 'inherit' | 'ignore',
): Promise<number | string> {
  return new Promise((resolve) => {
    const krgrun = [krgCommand('krgrun'), '--node', String(id), '--files', 'node', '--lock'];
    const child = spawn('/bin/sh', ['-c', IGNORE_SIGHUP_SCRIPT, ...krgrun, '--', 'sh', '-c', command], {
      cwd: '/',
      stdio: [stdin, 'pipe', 'pipe'],
    });
    child.stdout.setEncoding('utf8').on('data', (text: string) => terminal.print(text));
    child.stderr.setEncoding('utf8').on('data', (text: string) => terminal.warn(text));
    child.on('error', () => resolve(127));
    child.on('exit', (code, signal) => {
      const end = (): void => {
        for (const stream of [child.stdout, child.stderr]) stream.destroy();
        resolve(code ?? signal ?? 1);
      };
      child.once('close', end);
      setTimeout(end, OUTPUT_DRAIN_MS).unref(); // A daemon started by the command may keep the pipes open.
    });
  });
}

async function awaitBoot(
  agent: LocalAgent,
  { id, name, bootId }: NodeStatus,
  waitS: number,
  terminal: Terminal,
): Promise<Result<MaintenanceOutcome>> {
  const sinceMs = performance.now();
  terminal.print(`${name} is rebooting\n`);
  const nodeState = await withProgress(
    terminal,
    () => ({ text: `waiting up to ${waitS} s for ${name} to boot` }),
    waitUntilOnline(agent, id, 1000 * waitS, bootId),
  );
  if (nodeState === 'there') {
    terminal.print(`${name} is back after ${Math.round((performance.now() - sinceMs) / 1000)} s\n`);
    return ok('done');
  }
  if (nodeState === 'interrupted') return refuse('reboot-wait-interrupted', { node: name });
  return refuse(nodeState === 'as before' ? 'reboot-not-started' : 'reboot-timeout', {
    node: name,
    seconds: waitS,
  });
}

// Waits until the node is online with a boot ID other than `previousBootId`. The wait continues across agent
// restarts. The result `as before` means that the node is online but has not rebooted.
function waitUntilOnline(
  agent: LocalAgent,
  id: number,
  timeoutMs: number,
  previousBootId = '',
): Promise<'there' | 'as before' | 'down' | 'interrupted'> {
  const untilMs = performance.now() + timeoutMs;
  return untilInterrupt(async (stop) => {
    for (;;) {
      const reply = await agent.nodes();
      const node = reply.ok ? reply.value.nodes.find((candidate) => candidate.id === id) : undefined;
      const isUp = node?.state === 'online' && node.bootId !== '';
      if (isUp && node.bootId !== previousBootId) return 'there';
      if (stop.aborted) return 'interrupted';
      if (performance.now() > untilMs) return isUp ? 'as before' : 'down';
      await pause(POLL_INTERVAL_MS);
    }
  });
}

async function migrateBack(
  agent: LocalAgent,
  { pid, comm }: ExpelEvent,
  { id, name }: NodeStatus,
  untilMs: number,
  stop: AbortSignal,
  terminal: Terminal,
): Promise<void> {
  for (;;) {
    if (stop.aborted) return terminal.print(`${pid} (${comm}) not migrated back: interrupted\n`);
    const done = await agent.migrate({ pid, target: String(id), reason: `maintenance of ${name} finished` });
    if (done.ok) return terminal.print(`${pid} (${comm}) migrated back to ${name}\n`);
    const { kind } = done.error;
    if (kind === 'not-found') return; // the process has exited
    if ((kind !== 'busy' && kind !== 'unreachable') || performance.now() > untilMs)
      return terminal.print(`${pid} (${comm}) not migrated back: ${printable(formatRefusal(done.error))}\n`);
    await pause(POLL_INTERVAL_MS);
  }
}
