// krgadm nodes reboot and cluster upgrade: a machine is looked after while it has no guests, and gets those
// back that it had. Its own programs end with it (docs/migration.md), so they keep it from being rebooted.
import { spawn } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import type {
  ExpelEvent__Output as ExpelEvent,
  Job__Output as Job,
  NodeStatus__Output as NodeStatus,
} from '../../proto';
import {
  formatRefusal,
  legacyRefusal,
  legacyRefuse,
  ok,
  type Refusal,
  type Result,
} from '../../proto/errors';
import { parseNode, parseNodeList } from '../../proto/node-list';
import { homeNode } from '../../proto/pid';
import type { LocalAgent } from '../../commands/agent-client';
import { report, type Terminal } from '../../commands/command';
import { hostsTasksOnly } from '../../text/node-table';
import { printable } from '../../text/printable';
import { withAgent } from '../connection';
import { krgCommand } from '../shell-plan';
import { whileEmpty, type Emptied } from './emptying';
import { outlivingConnection, type LastingTerminal } from './lost-connection';

const LOOK_MS = 500;
const DEFAULT_WAIT_S = 900; // the firmware of a server takes minutes
const SETTLED_MS = 20_000; // for a node that has just begun, before it is believed that it takes nobody
const NAMED = 3;
const REBOOT_WANTED = '/run/reboot-required'; // Debian's packages leave it
const WANTED = 3; // an exit status
const REST_MS = 1000; // for what it has printed last
const WITHOUT_HANGUP = 'trap "" HUP; exec "$0" "$@"';

export interface MaintenanceOptions {
  readonly nodes?: string;
  readonly force?: boolean;
  /** Seconds that a machine may take to come back. */
  readonly wait?: string;
}

export interface UpgradeOptions extends MaintenanceOptions {
  readonly command?: string;
  readonly reboot?: boolean;
}

export interface Work {
  readonly command?: string | undefined;
  /** Of a machine that runs in memory: what the reboot starts. */
  readonly image?: string;
  readonly reboots: 'always' | 'wanted';
  readonly force: boolean;
  readonly waitS: number;
}

/** Exit status 0 when the machine has been rebooted and is a node again, 1 when not. */
export function rebootNode(
  name: string | undefined,
  options: MaintenanceOptions,
  terminal: Terminal,
): Promise<number> {
  return outlivingConnection(terminal, (lasting) => rebootWith(name, options, lasting));
}

async function rebootWith(
  name: string | undefined,
  { force = false, wait }: MaintenanceOptions,
  terminal: LastingTerminal,
): Promise<number> {
  const waitS = secondsOf(wait);
  if (!waitS.ok) return report(waitS.error, terminal);
  if (name === undefined)
    return report(legacyRefuse('bad-input', 'which node? write krgadm nodes reboot NODE').error, terminal);
  return withAgent(async (agent) => {
    const known = await allNodes(agent);
    if (!known.ok) return report(known.error, terminal);
    const node = parseNode(name, known.value.nodes);
    if (!node.ok) return report(node.error, terminal);
    const done = await lookAfter(
      agent,
      node.value,
      known.value.self,
      { reboots: 'always', force, waitS: waitS.value },
      terminal,
    );
    return done.ok ? 0 : report(done.error, terminal);
  });
}

/**
 * Runs a command on one machine after the other, this one last. Exit status 0 when all are done; after the
 * first that fails or does not come back, or when nobody listens any more, nothing more is begun.
 */
export function upgradeCluster(options: UpgradeOptions, terminal: Terminal): Promise<number> {
  return outlivingConnection(terminal, (lasting) => upgradeWith(options, lasting));
}

async function upgradeWith(
  { command, reboot = false, force = false, wait, nodes }: UpgradeOptions,
  terminal: LastingTerminal,
): Promise<number> {
  const waitS = secondsOf(wait);
  if (!waitS.ok) return report(waitS.error, terminal);
  if (command === undefined || command.trim() === '')
    return report(
      legacyRefuse('bad-input', "what is to be run is missing: --command 'apt-get -y upgrade'").error,
      terminal,
    );
  return withAgent(async (agent) => {
    const known = await allNodes(agent);
    if (!known.ok) return report(known.error, terminal);
    const { self } = known.value;
    const chosen = nodes === undefined ? ok(known.value.nodes) : parseNodeList(nodes, known.value.nodes);
    if (!chosen.ok) return report(chosen.error, terminal);
    const machines = chosen.value.filter((node) => !hostsTasksOnly(node));
    const down = machines.filter(({ state }) => state !== 'online');
    const waiting = machines
      .filter(({ state }) => state === 'online')
      .sort((left, right) => Number(left.id === self) - Number(right.id === self));
    const work: Work = { command, reboots: reboot ? 'always' : 'wanted', force, waitS: waitS.value };
    const status = await oneByOne(agent, waiting, self, work, terminal);
    for (const { name, state } of down) terminal.complain(`${name} is ${state} and was left as it is`);
    return down.length > 0 ? 1 : status;
  });
}

/** Whether no other machine is begun, after so many and these failures. */
type IsOver = (done: number, failures: readonly Refusal[]) => boolean;

/** Looks after one machine after the other, until one fails if nothing else is said. */
export async function oneByOne(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  work: Work,
  terminal: LastingTerminal,
  isOver: IsOver = (_done, failures) => failures.length > 0,
): Promise<number> {
  const waiting = [...nodes];
  const done: string[] = [];
  const failed = new Map<string, Refusal>();
  let status = 0;
  while (!terminal.isLost() && !isOver(done.length, [...failed.values()])) {
    const node = waiting.shift();
    if (node === undefined) break;
    terminal.print(`${node.name}:\n`);
    const ended = await lookAfter(agent, node, self, work, terminal);
    if (ended.ok) done.push(node.name);
    else {
      failed.set(node.name, ended.error);
      terminal.complain(ended.error.sentence);
    }
    if (!ended.ok || ended.value === 'wants-reboot') status = 1;
  }
  const course = [
    `done: ${listOf(done)}`,
    ...(failed.size > 0 ? [`failed: ${listOf([...failed.keys()])}`] : []),
    ...(waiting.length > 0 ? [`not begun: ${listOf(waiting.map(({ name }) => name))}`] : []),
  ];
  if (course.length === 1) terminal.print(`${course.join('')}\n`);
  else terminal.complain(course.join('; '));
  return waiting.length > 0 ? 1 : status;
}

export function secondsOf(text: string | undefined): Result<number> {
  if (text === undefined) return ok(DEFAULT_WAIT_S);
  return /^[1-9]\d{0,5}$/.test(text)
    ? ok(Number(text))
    : legacyRefuse('bad-input', `--wait ${JSON.stringify(text)}: wanted a whole number of seconds`);
}

function listOf(names: readonly string[]): string {
  return names.length === 0 ? 'none' : names.join(', ');
}

/** All nodes, and which of them this is. */
export async function allNodes(
  agent: LocalAgent,
): Promise<Result<{ readonly nodes: readonly NodeStatus[]; readonly self: number }>> {
  const [reply, config] = [await agent.nodes(), await agent.config()];
  if (!reply.ok) return reply;
  if (!config.ok) return config;
  const self = Number(config.value.values.find(({ key }) => key === 'node.id')?.value);
  return ok({ nodes: reply.value.nodes, self });
}

/** `wants-reboot`: all is done but that. */
type Ended = 'done' | 'wants-reboot';

// One machine: without guests, the command, the reboot, and its guests back.
async function lookAfter(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  work: Work,
  terminal: LastingTerminal,
): Promise<Result<Ended>> {
  const { name } = node;
  const never = await whyNotAtAll(agent, node, self, work);
  if (never !== undefined) return refused(never);
  const guests: ExpelEvent[] = [];
  const withoutGuests = (act: () => Promise<Result<Ended>>): Promise<Result<Ended>> =>
    whileEmpty(agent, [{ node: String(node.id), guests: true, hold: true }], terminal, async (emptied) => {
      guests.push(...emptied.moved);
      const obstacle = whyNotBegun(name, emptied, work.force);
      return obstacle === undefined ? act() : refused(obstacle);
    });
  const worked =
    work.command === undefined
      ? ok('wants-reboot' as const)
      : await withoutGuests(() => run(agent, node, work, terminal));
  const ended =
    worked.ok && worked.value === 'wants-reboot'
      ? await reboot(agent, node, self, work, terminal, withoutGuests)
      : worked;
  if (!ended.ok && ended.error.kind === 'unreachable') return ended;
  const untilMs = performance.now() + SETTLED_MS;
  const isInterrupted = await untilInterrupt(async (stop) => {
    for (const guest of guests) await fetchBack(agent, guest, node, untilMs, stop, terminal);
    return stop.aborted;
  });
  return isInterrupted && ended.ok ? legacyRefuse('failed', 'interrupted') : ended;
}

// A second interrupt ends us at once.
export async function untilInterrupt<T>(act: (stop: AbortSignal) => Promise<T>): Promise<T> {
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  process.once('SIGINT', interrupt);
  try {
    return await act(stop.signal);
  } finally {
    process.off('SIGINT', interrupt);
  }
}

// What is known before anything is done.
async function whyNotAtAll(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  { command, reboots, force }: Work,
): Promise<Refusal | undefined> {
  const { name, state } = node;
  if (state !== 'online') return legacyRefusal('unreachable', `${name} is ${state}`);
  if (hostsTasksOnly(node)) return legacyRefusal('cannot-move', `${name} hosts tasks only`);
  const isCertain = command === undefined || (reboots === 'always' && node.id !== self);
  return isCertain ? whyNoReboot(agent, node, self, force) : undefined;
}

function whyNotBegun(
  name: string,
  { obstacle, forbidden, isInterrupted }: Emptied,
  force: boolean,
): Refusal | undefined {
  const runsOn = `${name} runs on and takes processes again`;
  if (forbidden !== undefined) return forbidden;
  if (isInterrupted) return legacyRefusal('failed', `interrupted: ${runsOn}`);
  if (obstacle === undefined || force) return undefined;
  return legacyRefusal('failed', `${runsOn}: ${obstacle}; --force goes on all the same`);
}

async function run(
  agent: LocalAgent,
  node: NodeStatus,
  { command = '', reboots }: Work,
  terminal: LastingTerminal,
): Promise<Result<Ended>> {
  const { id, name } = node;
  const status = await runOn(node, command, terminal, terminal.isLost() ? 'ignore' : 'inherit');
  if (status !== 0)
    return legacyRefuse(
      'failed',
      typeof status === 'string'
        ? `the command was ended by ${status} on ${name}`
        : `the command ended with status ${status} on ${name}`,
    );
  if (reboots === 'always') return ok('wants-reboot');
  const seen = await untilThere(agent, id, SETTLED_MS); // a new krg has its agent started anew
  if (seen === 'interrupted') return legacyRefuse('failed', `interrupted: the command has ended on ${name}`);
  const wanted = await runOn(node, `[ ! -e ${REBOOT_WANTED} ] || exit ${WANTED}`, terminal, 'ignore');
  if (wanted === 0) return ok('done');
  return wanted === WANTED
    ? ok('wants-reboot')
    : legacyRefuse('failed', `${name} could not be asked whether it wants a reboot`);
}

// Without guests once more: an agent that was started anew has forgotten that it takes none.
async function reboot(
  agent: LocalAgent,
  node: NodeStatus,
  self: number,
  { command, force, waitS, image }: Work,
  terminal: Terminal,
  withoutGuests: (act: () => Promise<Result<Ended>>) => Promise<Result<Ended>>,
): Promise<Result<Ended>> {
  const obstacle = await whyNoReboot(agent, node, self, force);
  if (obstacle !== undefined && (node.id !== self || command === undefined)) return refused(obstacle);
  if (obstacle !== undefined) {
    terminal.complain(obstacle.sentence); // what was to be run is done
    return ok('wants-reboot');
  }
  const seen = await untilThere(agent, node.id, SETTLED_MS);
  if (seen === 'interrupted') return legacyRefuse('failed', `interrupted: ${node.name} was not rebooted`);
  const jobs = (await returningJobs(agent)).filter(({ pid }) => homeNode(pid) === node.id);
  const told = await withoutGuests(async () => {
    if (jobs.length > 0)
      terminal.print(
        `saved, and begun again when ${node.name} is back: ${jobs.map(({ pid }) => pid).join(', ')}\n`,
      );
    const reply = await agent.power('reboot', String(node.id), image === undefined ? undefined : { image });
    return reply.ok ? ok('done') : reply;
  });
  return told.ok ? awaitBoot(agent, node, waitS, terminal) : told;
}

function refused(error: Refusal): Result<never> {
  return { ok: false, error };
}

// Which programs the reboot would end.
async function whyNoReboot(
  agent: LocalAgent,
  { id, name }: NodeStatus,
  self: number,
  force: boolean,
): Promise<Refusal | undefined> {
  const was = `${name} was not rebooted`;
  if (id === self)
    return legacyRefusal(
      'failed',
      `${was}: this is it, and nobody would be left to wait for it; say krgadm nodes reboot ${name} on another node`,
    );
  if (force) return undefined;
  const reply = await agent.listProcesses({ pids: [], withReasons: false, node: 0 });
  if (!reply.ok) return reply.error;
  const own = reply.value.processes.filter(
    (process) => process.home === id && (process.mayMigrate || process.node !== id),
  );
  const pids = new Set(own.map(({ pid }) => pid));
  const jobs = new Set((await returningJobs(agent)).map(({ pid }) => pid));
  const first = own.filter(({ pid, ppid }) => !pids.has(ppid) && !jobs.has(pid));
  if (first.length === 0) return undefined;
  const named = first.slice(0, NAMED).map(({ pid, comm }) => `${pid} (${comm})`);
  const more = first.length > NAMED ? [`${first.length - NAMED} more`] : [];
  return legacyRefusal(
    'failed',
    `${was}: ${[...named, ...more].join(', ')} began there and would end with it; wait for them, or save them with checkpoint; --force ends them`,
  );
}

// Those of users begin again by themselves when their home is back. Of an agent that does not answer there are none.
async function returningJobs(agent: LocalAgent): Promise<readonly Job[]> {
  const reply = await agent.jobs();
  return reply.ok ? reply.value.jobs.filter(({ uid, savedMs }) => uid !== 0 && savedMs > 0) : [];
}

// With the files and rights that root has there, and locked: what it starts would be about another machine elsewhere.
// Resolves with the exit status, or the signal that has ended it. It outlives the connection as we do.
function runOn(
  { id }: NodeStatus,
  command: string,
  terminal: Terminal,
  stdin: 'inherit' | 'ignore',
): Promise<number | string> {
  return new Promise((resolve) => {
    const krgrun = [krgCommand('krgrun'), '--node', String(id), '--files', 'node', '--lock'];
    const child = spawn('/bin/sh', ['-c', WITHOUT_HANGUP, ...krgrun, '--', 'sh', '-c', command], {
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
      setTimeout(end, REST_MS).unref(); // a service that it has started may keep them open
    });
  });
}

async function awaitBoot(
  agent: LocalAgent,
  { id, name, bootId }: NodeStatus,
  waitS: number,
  terminal: Terminal,
): Promise<Result<Ended>> {
  const sinceMs = performance.now();
  terminal.print(`${name} reboots\n`);
  const seen = await untilThere(agent, id, 1000 * waitS, bootId);
  if (seen === 'there') {
    terminal.print(`${name} is back after ${Math.round((performance.now() - sinceMs) / 1000)} s\n`);
    return ok('done');
  }
  const elsewhere = 'what was on it runs where it is now';
  if (seen === 'interrupted')
    return legacyRefuse('unreachable', `interrupted: ${name} reboots; ${elsewhere}`);
  return legacyRefuse(
    'unreachable',
    seen === 'as before'
      ? `${name} was told to reboot and still runs after ${waitS} s; its journal may say why`
      : `${name} has not come back within ${waitS} s; ${elsewhere}`,
  );
}

// Until the node is online, and its kernel another one than `before`. Agents that are started anew are awaited as well.
function untilThere(
  agent: LocalAgent,
  id: number,
  limitMs: number,
  before = '',
): Promise<'there' | 'as before' | 'down' | 'interrupted'> {
  const untilMs = performance.now() + limitMs;
  return untilInterrupt(async (stop) => {
    for (;;) {
      const reply = await agent.nodes();
      const node = reply.ok ? reply.value.nodes.find((one) => one.id === id) : undefined;
      const isUp = node?.state === 'online' && node.bootId !== '';
      if (isUp && node.bootId !== before) return 'there';
      if (stop.aborted) return 'interrupted';
      if (performance.now() > untilMs) return isUp ? 'as before' : 'down';
      await pause(LOOK_MS);
    }
  });
}

async function fetchBack(
  agent: LocalAgent,
  { pid, comm }: ExpelEvent,
  { id, name }: NodeStatus,
  untilMs: number,
  stop: AbortSignal,
  terminal: Terminal,
): Promise<void> {
  for (;;) {
    if (stop.aborted) return terminal.print(`${pid} (${comm}) stays where it is: interrupted\n`);
    const done = await agent.migrate({ pid, target: String(id), reason: `${name} has been looked after` });
    if (done.ok) return terminal.print(`${pid} (${comm}) runs on ${name}\n`);
    const { kind } = done.error;
    if (kind === 'not-found') return; // it has ended
    if ((kind !== 'busy' && kind !== 'unreachable') || performance.now() > untilMs)
      return terminal.print(`${pid} (${comm}) stays where it is: ${printable(formatRefusal(done.error))}\n`);
    await pause(LOOK_MS);
  }
}
