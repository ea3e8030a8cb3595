// krgadm node, and mosctl as openMosix had it: the switches of one node, and what there is to know of it.
import { Argument, type Command } from 'commander';
import type { NodeStatus__Output as NodeStatus } from '../../proto';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import { parseNode } from '../../proto/node-list';
import type { LocalAgent } from '../../commands/agent-client';
import { newCommand, parseArguments } from '../../commands/command-line';
import { withAgent } from '../connection';
import { bringHome, expelGuests } from './expel';
import { scheduler } from '../../commands/krgadm/scheduler';
import { tellsNothing } from '../../text/node-table';
import { formatBytes, printable } from '../../text/printable';
import { report, type Terminal } from '../../commands/command';

type Act = (node: NodeStatus, terminal: Terminal) => number | Promise<number>;

const set =
  (...settings: string[]): Act =>
  ({ id }, terminal) =>
    scheduler('set', settings, { node: String(id) }, terminal);
const tell =
  (text: (node: NodeStatus) => string): Act =>
  (node, terminal) =>
    say(text(node), terminal);

const SWITCHES = ['stay', 'lstay', 'block', 'quiet'] as const;

const VERBS: Readonly<Record<string, Act>> = {
  status,
  ...Object.fromEntries(
    SWITCHES.flatMap((name) => [
      [name, set(`${name}=on`)],
      [`no${name}`, set(`${name}=off`)],
    ]),
  ),
  // As in openMosix who is sent away does not come back, and who is brought home does not leave again.
  expel: (node, terminal) =>
    after(set('block=on')(node, terminal), () => expelGuests(String(node.id), terminal)),
  bring: (node, terminal) =>
    after(set('lstay=on')(node, terminal), () => bringHome(String(node.id), terminal)),
  isup: (node, terminal) => (
    say(node.state === 'online' ? 'yes' : 'no', terminal),
    node.state === 'online' ? 0 : 1
  ),
  getload: figure(({ load }) => load.toFixed(2)),
  getmem: figure(
    ({ memFreeBytes, memTotalBytes }) => `${formatBytes(memFreeBytes)} free of ${formatBytes(memTotalBytes)}`,
  ),
  getspeed: tell(({ speed }) => speed.toFixed(2)),
};

const ALL = [...Object.keys(VERBS), 'setspeed', 'whois'];

/** openMosix's name for it. */
export async function mosctl(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = withWords(
    newCommand('mosctl', 'Look after one node: krgadm node under the name that openMosix gave it.', terminal),
  );
  const done = parseArguments(command, argv.length === 0 ? ['--help'] : argv, terminal);
  return done ?? node(command.args, terminal);
}

/** The arguments of `krgadm node`. */
export function withWords(command: Command): Command {
  return command
    .addArgument(new Argument('<verb>', 'what to do').choices(ALL))
    .argument(
      '[words...]',
      'the node, by default this one; of setspeed first the speed, 1 being the standard node',
    );
}

/**
 * Does what `krgadm node` was asked. Exit status 0; 1 when it was refused, cannot be known, or a node that
 * isup asks about is not; 2 for bad arguments.
 */
export async function node([verb = '', ...words]: readonly string[], terminal: Terminal): Promise<number> {
  const speed = verb === 'setspeed' ? words[0] : undefined;
  const [named, tooMuch] = verb === 'setspeed' ? words.slice(1) : words;
  if (verb === 'setspeed' && speed === undefined)
    return report(
      legacyRefuse(
        'bad-input',
        'setspeed wants the speed, 1 being the standard node, or default for the one that was measured',
      ).error,
      terminal,
    );
  if (tooMuch !== undefined)
    return report(
      legacyRefuse(
        'bad-input',
        `${JSON.stringify(tooMuch)} is one word too many; wanted one node, or none for this one`,
      ).error,
      terminal,
    );
  const found = await withAgent((agent) => find(agent, named));
  if (!found.ok) return report(found.error, terminal);
  if (verb === 'whois') return say(whois(found.value, named), terminal);
  return (speed === undefined ? VERBS[verb] : set(`speed=${speed}`))?.(found.value, terminal) ?? 2;
}

// By id, name or address; the agent knows which node is its own.
async function find(agent: LocalAgent, named: string | undefined): Promise<Result<NodeStatus>> {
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

// The other name of what was named: scripts read the first number as the node.
function whois({ id, name, address }: NodeStatus, named: string | undefined): string {
  return named !== undefined && /^\d+$/.test(named) ? `${name} ${address}` : String(id);
}

async function status({ id, name, state }: NodeStatus, terminal: Terminal): Promise<number> {
  terminal.print(`${name} is ${state}\n`);
  if (state !== 'online') return 0;
  const reply = await withAgent((agent) => agent.scheduler({ node: String(id), settings: [] }));
  if (!reply.ok) return report(reply.error, terminal);
  const on = reply.value.nodes
    .flatMap(({ knobs }) => knobs)
    .filter((knob) => SWITCHES.some((known) => known === knob.name) && knob.value === 'on');
  terminal.print(on.map((knob) => `${knob.name} is ${printable(knob.reason)}\n`).join(''));
  return 0;
}

function figure(text: (node: NodeStatus) => string): Act {
  return (node, terminal) => {
    if (node.state === 'online' && !tellsNothing(node)) return say(text(node), terminal);
    return report(
      legacyRefuse(
        'failed',
        node.state === 'online' ? `${node.name} is quiet: ask there` : `${node.name} is ${node.state}`,
      ).error,
      terminal,
    );
  };
}

async function after(first: number | Promise<number>, next: () => Promise<number>): Promise<number> {
  return (await first) || next();
}

function say(text: string, terminal: Terminal): number {
  terminal.print(`${text}\n`);
  return 0;
}
