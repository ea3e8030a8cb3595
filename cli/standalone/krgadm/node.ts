// `krgadm node` and its openMosix name `mosctl`: set the scheduler switches of one node (stay, lstay, block,
// quiet), expel or recall processes, and query the node's state. `stay` stops automatic migration off the
// node, and `lstay` does so for local processes only. `block` rejects new guests. `quiet` stops the node's
// load reports and work stealing. Only mosctl has the verb `expel`, because in krgadm that word means the
// drain of `krgadm nodes expel`.
import type { Command } from 'commander';
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { ok, refusal, type Result } from '../../../proto/errors';
import { findByAddress, parseNode } from '../../../proto/node-list';
import type { LocalAgent } from '../../in-agent/agent-client';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import type { SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { withAgent } from '../connection';
import { bringHome, expelGuests, saveGuests } from './expel';
import { parseDuration } from '../../format/time';
import { MAX_DRAIN_DEADLINE_MS } from '../../../proto/field-rules';
import { scheduler } from '../../in-agent/krgadm/scheduler';
import { hidesLoad } from '../../format/node-table';
import { formatBytes, printable } from '../../format/printable';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';

/** A verb's command line: the node as the user named it, and the `--json` option of queries. */
interface NodeRequest {
  readonly named: string | undefined;
  readonly json?: boolean;
}

type NodeAction = (node: NodeStatus, terminal: Terminal, request: NodeRequest) => number | Promise<number>;

/** The answer to a query, as a line of text and as the keys that `--json` prints besides `id` and `name`. */
type Answer = readonly [text: string, fields: object];

const NODE_ARGUMENT = ['[node]', 'ID, name or address of the node (default: this node)'] as const;

const DEFAULT_DEADLINE = '5min';
const MIN_DEADLINE_MS = 1000;

const SWITCHES = {
  stay: 'let no process leave the node automatically',
  lstay: "let none of the node's own processes leave automatically",
  block: 'reject new guests',
  quiet: 'report no load and request no work',
} as const;

const QUERIES: Readonly<Record<string, readonly [description: string, action: NodeAction]>> = {
  status: ["show the node's state and active switches", status],
  isup: ['print yes if the node is online; otherwise print no and exit with status 1', isUp],
  getload: ['print the number of runnable threads', printMetric(({ load }) => [load.toFixed(2), { load }])],
  getmem: [
    'print the free and total memory',
    printMetric(({ memFreeBytes, memTotalBytes }) => [
      `${formatBytes(memFreeBytes)} free of ${formatBytes(memTotalBytes)}`,
      { memFreeBytes, memTotalBytes },
    ]),
  ],
  getspeed: ['print the speed of one CPU', printAnswer(({ speed }) => [speed.toFixed(2), { speed }])],
  whois: [
    'translate an ID to a name and address, or a name or address to an ID',
    printAnswer((node, named) => [whois(node, named), { address: node.address }]),
  ],
};

/** Runs `krgadm node` under its openMosix name, with the additional verb `expel`. */
export async function mosctl(argv: readonly string[], terminal: Terminal): Promise<number> {
  let chosen: (() => Promise<number>) | undefined;
  const selectVerb: SelectVerb = (verb) => {
    chosen = verb;
  };
  const command = newCommand(
    'mosctl',
    'Control one node. This is the openMosix name for krgadm node.',
    terminal,
  );
  addNodeVerbs(command, terminal, selectVerb);
  addVerb(command.command('expel'), terminal, selectVerb, setThen('block=on', expelGuests)).description(
    'turn on block and send all guests away',
  );
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? (await chosen?.()) ?? 0;
}

/**
 * Registers the verbs that `krgadm node` and `mosctl` share. A verb exits with status 1 if the request was
 * refused, if a metric is unavailable, or if `isup` finds the node offline.
 */
export function addNodeVerbs(group: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const add = (verb: string, description: string, action: NodeAction): Command =>
    addVerb(group.command(verb), terminal, selectVerb, action).description(description);
  for (const [verb, [description, action]] of Object.entries(QUERIES))
    add(verb, description, action).option('--json', 'print JSON');
  for (const [name, description] of Object.entries(SWITCHES)) {
    add(name, description, set(`${name}=on`));
    add(`no${name}`, `turn off ${name}`, set(`${name}=off`));
  }
  group
    .command('setspeed')
    .description('override the measured speed')
    .argument('<speed>', 'speed of one CPU, where 1 is the standard node; default: use the measured speed')
    .argument(...NODE_ARGUMENT)
    .action((speed: string, named: string | undefined) =>
      selectVerb(() => runOnNode(set(`speed=${speed}`), { named }, terminal)),
    );
  add('bring', "turn on lstay and bring the node's processes home", setThen('lstay=on', bringHome));
}

/** The options of `krgadm nodes drain`. */
export interface DeadlineOptions {
  readonly deadline?: string;
}

/**
 * Runs `krgadm nodes drain`: turns on `block`, which lasts across reboots, and saves the node's guests before
 * the deadline. Returns exit status 0 if no guest remains and the node's own jobs are checkpointed.
 */
export async function drainBeforeDeadline(
  named: string | undefined,
  { deadline = DEFAULT_DEADLINE }: DeadlineOptions,
  terminal: Terminal,
): Promise<number> {
  const deadlineMs = Math.round(parseDuration(deadline) ?? 0);
  if (deadlineMs < MIN_DEADLINE_MS || deadlineMs > MAX_DRAIN_DEADLINE_MS)
    return reportRefusal(refusal('invalid-drain-deadline', { text: deadline }), terminal);
  const drain = setThen('block=on', (node) => saveGuests(node, deadlineMs, terminal));
  return runOnNode(drain, { named }, terminal);
}

function addVerb(verb: Command, terminal: Terminal, selectVerb: SelectVerb, action: NodeAction): Command {
  return verb
    .argument(...NODE_ARGUMENT)
    .action((named: string | undefined, options: { json?: boolean }) =>
      selectVerb(() => runOnNode(action, { named, ...options }, terminal)),
    );
}

async function runOnNode(action: NodeAction, request: NodeRequest, terminal: Terminal): Promise<number> {
  const found = await withAgent((agent) => findNode(agent, request.named));
  return found.ok ? action(found.value, terminal, request) : reportRefusal(found.error, terminal);
}

function set(setting: string): NodeAction {
  return ({ id }, terminal) => scheduler('set', [setting], { node: String(id) }, terminal);
}

// As in openMosix, `expel` and `bring` have a lasting effect: each turns on a switch before it migrates.
function setThen(
  setting: string,
  migrate: (node: string, terminal: Terminal) => Promise<number>,
): NodeAction {
  return async (node, terminal, request) =>
    (await set(setting)(node, terminal, request)) || migrate(String(node.id), terminal);
}

// Finds a node by ID, name or address. Without `named`, returns the local node, whose ID comes from the
// agent's configuration.
async function findNode(agent: LocalAgent, named: string | undefined): Promise<Result<NodeStatus>> {
  const reply = await agent.nodes();
  if (!reply.ok) return reply;
  const { nodes } = reply.value;
  if (named !== undefined) {
    const addressed = findByAddress(named, nodes);
    return addressed === undefined ? parseNode(named, nodes) : ok(addressed);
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

async function status(node: NodeStatus, terminal: Terminal, { json }: NodeRequest): Promise<number> {
  const { id, name, state } = node;
  const reply =
    state === 'online'
      ? await withAgent((agent) => agent.scheduler({ node: String(id), settings: [] }))
      : ok({ nodes: [] });
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const knobs = reply.value.nodes.flatMap((entry) => entry.knobs).filter((knob) => knob.name in SWITCHES);
  if (json === true) {
    const switches = Object.fromEntries(knobs.map((knob) => [knob.name, knob.value === 'on']));
    printJson({ id, name, state, switches: knobs.length === 0 ? null : switches }, terminal);
    return 0;
  }
  const enabled = knobs.filter((knob) => knob.value === 'on');
  terminal.print(`${name} is ${state}\n`);
  terminal.print(enabled.map((knob) => `${knob.name} is ${printable(knob.reason)}\n`).join(''));
  return 0;
}

async function isUp(node: NodeStatus, terminal: Terminal, request: NodeRequest): Promise<number> {
  const up = node.state === 'online';
  await printAnswer(() => [up ? 'yes' : 'no', { up }])(node, terminal, request);
  return up ? 0 : 1;
}

function printAnswer(answer: (node: NodeStatus, named: string | undefined) => Answer): NodeAction {
  return (node, terminal, { named, json }) => {
    const [text, fields] = answer(node, named);
    if (json === true) printJson({ id: node.id, name: node.name, ...fields }, terminal);
    else terminal.print(`${text}\n`);
    return 0;
  };
}

function printMetric(answer: (node: NodeStatus) => Answer): NodeAction {
  return (node, terminal, request) => {
    if (node.state === 'online' && !hidesLoad(node)) return printAnswer(answer)(node, terminal, request);
    return reportRefusal(
      node.state === 'online'
        ? refusal('node-load-hidden', { node: node.name })
        : refusal('node-load-unavailable', { node: node.name, state: node.state }),
      terminal,
    );
  };
}
