// `krgadm node` and its openMosix name `mosctl`: set the scheduler switches of one node (stay, lstay, block,
// quiet), expel or recall processes, and query the node's state. `stay` stops automatic migration off the
// node, and `lstay` does so for local processes only. `block` rejects new guests. `quiet` stops the node's
// load reports and work stealing.
import { Argument, type Command } from 'commander';
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { ok, refusal, type Result } from '../../../proto/errors';
import { parseNode } from '../../../proto/node-list';
import type { LocalAgent } from '../../in-agent/agent-client';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { bringHome, expelGuests } from './expel';
import { scheduler } from '../../in-agent/krgadm/scheduler';
import { hidesLoad } from '../../format/node-table';
import { formatBytes, printable } from '../../format/printable';
import { reportRefusal, type Terminal } from '../../in-agent/command';

type NodeAction = (node: NodeStatus, terminal: Terminal) => number | Promise<number>;

const set =
  (...settings: string[]): NodeAction =>
  ({ id }, terminal) =>
    scheduler('set', settings, { node: String(id) }, terminal);
const printValue =
  (text: (node: NodeStatus) => string): NodeAction =>
  (node, terminal) =>
    printLine(text(node), terminal);

const SWITCHES = ['stay', 'lstay', 'block', 'quiet'] as const;

const VERBS: Readonly<Record<string, NodeAction>> = {
  status,
  ...Object.fromEntries(
    SWITCHES.flatMap((name) => [
      [name, set(`${name}=on`)],
      [`no${name}`, set(`${name}=off`)],
    ]),
  ),
  // As in openMosix, these verbs have a lasting effect: `expel` also blocks new guests, and `bring` also
  // keeps the node's processes at home.
  expel: (node, terminal) =>
    runInSequence(set('block=on')(node, terminal), () => expelGuests(String(node.id), terminal)),
  bring: (node, terminal) =>
    runInSequence(set('lstay=on')(node, terminal), () => bringHome(String(node.id), terminal)),
  isup: (node, terminal) => (
    printLine(node.state === 'online' ? 'yes' : 'no', terminal),
    node.state === 'online' ? 0 : 1
  ),
  getload: printMetric(({ load }) => load.toFixed(2)),
  getmem: printMetric(
    ({ memFreeBytes, memTotalBytes }) => `${formatBytes(memFreeBytes)} free of ${formatBytes(memTotalBytes)}`,
  ),
  getspeed: printValue(({ speed }) => speed.toFixed(2)),
};

const ALL_VERBS = [...Object.keys(VERBS), 'setspeed', 'whois'];

/** Runs `krgadm node` under its openMosix name. */
export async function mosctl(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = addNodeArguments(
    newCommand('mosctl', 'Control one node. This is the openMosix name for krgadm node.', terminal),
  );
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? node(command.args, terminal);
}

/** Adds the arguments that `krgadm node` and `mosctl` share. */
export function addNodeArguments(command: Command): Command {
  return command
    .addArgument(new Argument('<verb>', 'action to perform').choices(ALL_VERBS))
    .argument(
      '[args...]',
      'node (default: this node); for setspeed, first the speed, where 1 is the standard node',
    );
}

/**
 * Runs a `krgadm node` verb. Returns exit status 0 on success and 2 for invalid arguments. Returns 1 if the
 * request was refused, if a metric is unavailable, or if `isup` finds the node offline.
 */
export async function node([verb = '', ...args]: readonly string[], terminal: Terminal): Promise<number> {
  const speed = verb === 'setspeed' ? args[0] : undefined;
  const [named, extra] = verb === 'setspeed' ? args.slice(1) : args;
  if (verb === 'setspeed' && speed === undefined) return reportRefusal(refusal('speed-required'), terminal);
  if (extra !== undefined)
    return reportRefusal(refusal('too-many-node-arguments', { argument: JSON.stringify(extra) }), terminal);
  const found = await withAgent((agent) => findNode(agent, named));
  if (!found.ok) return reportRefusal(found.error, terminal);
  if (verb === 'whois') return printLine(whois(found.value, named), terminal);
  return (speed === undefined ? VERBS[verb] : set(`speed=${speed}`))?.(found.value, terminal) ?? 2;
}

// Finds a node by ID, name or address. Without `named`, returns the local node, whose ID comes from the
// agent's configuration.
async function findNode(agent: LocalAgent, named: string | undefined): Promise<Result<NodeStatus>> {
  const reply = await agent.nodes();
  if (!reply.ok) return reply;
  const { nodes } = reply.value;
  if (named !== undefined) {
    const addressed = nodes.filter(({ address }) => address === named);
    return addressed.length === 1 && addressed[0] !== undefined ? ok(addressed[0]) : parseNode(named, nodes);
  }
  const config = await agent.config();
  if (!config.ok) return config;
  return parseNode(config.value.values.find(({ key }) => key === 'node.id')?.value ?? '', nodes);
}

// Returns the name and address for a node given by ID, and otherwise the ID. The ID is printed alone, because
// scripts take the first number in the output as the node ID.
function whois({ id, name, address }: NodeStatus, named: string | undefined): string {
  return named !== undefined && /^\d+$/.test(named) ? `${name} ${address}` : String(id);
}

async function status({ id, name, state }: NodeStatus, terminal: Terminal): Promise<number> {
  terminal.print(`${name} is ${state}\n`);
  if (state !== 'online') return 0;
  const reply = await withAgent((agent) => agent.scheduler({ node: String(id), settings: [] }));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const enabled = reply.value.nodes
    .flatMap(({ knobs }) => knobs)
    .filter((knob) => SWITCHES.some((switchName) => switchName === knob.name) && knob.value === 'on');
  terminal.print(enabled.map((knob) => `${knob.name} is ${printable(knob.reason)}\n`).join(''));
  return 0;
}

function printMetric(text: (node: NodeStatus) => string): NodeAction {
  return (node, terminal) => {
    if (node.state === 'online' && !hidesLoad(node)) return printLine(text(node), terminal);
    return reportRefusal(
      node.state === 'online'
        ? refusal('node-load-hidden', { node: node.name })
        : refusal('node-load-unavailable', { node: node.name, state: node.state }),
      terminal,
    );
  };
}

async function runInSequence(first: number | Promise<number>, next: () => Promise<number>): Promise<number> {
  return (await first) || next();
}

function printLine(text: string, terminal: Terminal): number {
  terminal.print(`${text}\n`);
  return 0;
}
