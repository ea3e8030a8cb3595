// krgadm init and krgadm join: make this machine the first node of a cluster, or one more.
import { hostname, networkInterfaces } from 'node:os';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import type { NodeStatus__Output } from '../../proto';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import { readClusterSize } from '../../proto/pid';
import { AUTOMATIC, isAutomaticName } from '../../proto/automatic-modes';
import { bringUp, type BringUp, type MadeNode } from './bring-up';
import { withAgent } from '../connection';
import { differingUsers } from '../../text/inventory-table';
import { countOnline } from '../../text/node-table';
import { install } from './install';
import { needsInstalling, startService } from './service';
import { report, type Terminal } from '../../commands/command';

export interface InitOptions {
  readonly name?: string;
  readonly address?: string;
  readonly port?: string;
  /** An agent without root, for tasks. */
  readonly user?: boolean;
}

export interface FoundOptions extends InitOptions {
  readonly mostNodes?: string;
}

export interface JoinOptions extends InitOptions {
  readonly token?: string;
  /** Without a token: root of the first node decides. */
  readonly ask?: boolean;
  readonly authority?: string;
  readonly setClock?: boolean;
  readonly tpm?: string;
}

const PORT = 7700;
const AUTHORITY = /^[\w-]{43}$/;
const REGISTERS = /^\d{1,2}(\+\d{1,2})*$/;
const JOIN_PORT = 7701;
const TOKEN_HOURS = 24; // as long as somebody goes from machine to machine
const MEET_LIMIT_MS = 15_000;
const LOOK_MS = 100;
const BY_THEMSELVES =
  'What users start in login sessions, by cron or at, and computes for long moves by itself to nodes with more room; what root starts does with krgrun. A program ends with the machine that it runs on. With krgadm scheduler automatic asked only what krgrun starts moves.';

/** Founds a cluster. Prints the line that makes other machines nodes of it. */
export async function init(options: FoundOptions, terminal: Terminal): Promise<number> {
  const address = options.address ?? ownAddress();
  if (address === undefined)
    return report(
      legacyRefuse(
        'bad-input',
        'this machine has no IPv4 address of its own: give what the others shall dial with --address',
      ).error,
      terminal,
    );
  const size = readClusterSize(options.mostNodes ?? '63');
  if (!size.ok) return report(size.error, terminal);
  const unready = await prepare(options, terminal);
  if (unready !== 0) return unready;
  const made = await make({ ...options, address }, { size: size.value });
  if (!made.ok) return report(made.error, terminal);
  if (options.user === true)
    return sayUsers(
      made.value,
      'node 1 of a new cluster of yours',
      'krgadm token create prints the line that takes other machines in',
      terminal,
    );
  const { name, port } = made.value;
  terminal.print(
    `${name} (${address}:${port}) is node 1 of a new cluster. /etc/krg/krg.toml says how it is set, /etc/krg/authority/key.pem decides who belongs to it.\n`,
  );
  const started = await startService();
  if (!started.ok) return report(started.error, terminal);
  terminal.print(`${started.value}\n`);
  const set = await withAgent((agent) =>
    agent.scheduler({ node: '', settings: [{ name: AUTOMATIC, value: 'sessions' }] }),
  );
  if (!set.ok) return report(set.error, terminal);
  terminal.print(`${BY_THEMSELVES}\n`);
  const token = await withAgent((agent) => agent.createToken({ hours: TOKEN_HOURS, once: false }));
  if (!token.ok) return report(token.error, terminal);
  terminal.print(
    `On every other machine, within ${TOKEN_HOURS} hours:\n\n  krgadm join ${token.value.address} --token ${token.value.token}\n\n`,
  );
  return 0;
}

/** Has this machine taken into the cluster of which `where`, HOST:PORT, is the first node. */
export async function join(where: string, options: JoinOptions, terminal: Terminal): Promise<number> {
  const seed = readSeed(where);
  if (!seed.ok) return report(seed.error, terminal);
  const by = await readCredentials(options);
  if (!by.ok) return report(by.error, terminal);
  const unready = await prepare(options, terminal);
  if (unready !== 0) return unready;
  const made = await make(options, { seed: seed.value, ...by.value }, (number) =>
    terminal.print(
      `This machine (${nameOf(options)}) asks to join the cluster at ${seed.value.host}. There, root types: krgadm netboot approve ${number}\n`,
    ),
  );
  if (!made.ok) return report(made.error, terminal);
  if (options.user === true)
    return sayUsers(
      made.value,
      `node ${made.value.id} of your cluster`,
      'krgadm nodes shows who is there',
      terminal,
    );
  const { id, name, address, port } = made.value;
  terminal.print(`${name} (${address}:${port}) is node ${id} of the cluster.\n`);
  const started = await startService();
  if (!started.ok) return report(started.error, terminal);
  terminal.print(`${started.value}\n`);
  return meet(name, terminal);
}

type Credentials = Result<Pick<BringUp, 'token' | 'asking'>>;

// A token, or by what the cluster is known that is asked without one.
async function readCredentials(options: JoinOptions): Promise<Credentials> {
  const { token, ask, authority, setClock, tpm } = options;
  if (ask === true) return readAsking(options);
  if ((authority ?? setClock ?? tpm) !== undefined)
    return legacyRefuse('bad-input', '--authority, --set-clock and --tpm are for krgadm join --ask');
  if (token === undefined)
    return legacyRefuse(
      'bad-input',
      '--token is missing: krgadm init and krgadm token create print one; --token - reads it from stdin; --ask does without',
    );
  return ok({ token: (token === '-' ? await text(process.stdin) : token).trim() });
}

function readAsking({ token, authority, setClock = false, tpm, user }: JoinOptions): Credentials {
  if (token !== undefined || user === true)
    return legacyRefuse('bad-input', '--ask is for a machine without a token: leave out --token and --user');
  if (!AUTHORITY.test(authority ?? ''))
    return legacyRefuse(
      'bad-input',
      '--ask wants --authority with the 43 letters that krgadm netboot allow and krgadm discover print',
    );
  if (tpm !== undefined && !REGISTERS.test(tpm))
    return legacyRefuse('bad-input', `--tpm ${tpm}: wanted registers of the TPM, such as 4+8+9`);
  return ok({ asking: { authority: authority ?? '', setClock, registers: tpm } });
}

// An agent without root needs nothing installed.
async function prepare({ user }: InitOptions, terminal: Terminal): Promise<number> {
  return user !== true && needsInstalling() ? install({}, terminal) : 0;
}

// Whether it is started at each log-in, and by what, is the user's.
function sayUsers({ name, address, port }: MadeNode, what: string, then: string, terminal: Terminal): number {
  terminal.print(
    `${name} (${address}:${port}) is ${what}. Start its agent:\n\n  krgd --user &\n\nThen ${then}.\n`,
  );
  return 0;
}

async function make(
  options: InitOptions,
  more: object = {},
  show?: (number: string) => void,
): ReturnType<typeof bringUp> {
  const { address, port, user } = options;
  const number = port === undefined ? PORT : Number(port);
  if (!Number.isInteger(number) || number < 1)
    return legacyRefuse('bad-input', `--port ${port}: wanted a number from 1 to 65534`);
  const wish = { name: nameOf(options), address, port: number, ...(user === true ? { user } : {}), ...more };
  return bringUp(wish, show);
}

function nameOf({ name }: InitOptions): string {
  return name ?? hostname().split('.')[0] ?? '';
}

async function meet(name: string, terminal: Terminal): Promise<number> {
  const end = performance.now() + MEET_LIMIT_MS;
  while (performance.now() < end) {
    const nodes = await withAgent((agent) => agent.nodes());
    const online = nodes.ok ? countOnline(nodes.value.nodes) : 0;
    if (nodes.ok && online > 1) {
      terminal.print(`${name} sees ${online} of ${nodes.value.nodes.length} nodes.\n`);
      await complainOfUsers(nodes.value.nodes, terminal);
      return adoptAutomatic(name, terminal);
    }
    await pause(LOOK_MS);
  }
  terminal.complain(
    `${name} belongs to the cluster and sees no other node yet: can they reach each other at the addresses that krgadm nodes status --long shows?`,
  );
  return 1;
}

// What moves by itself here is what does on the nodes that were there before.
async function adoptAutomatic(name: string, terminal: Terminal): Promise<number> {
  const done = await withAgent(async (agent) => {
    const shown = await agent.scheduler({ node: '', settings: [] });
    const other = shown.ok ? shown.value.nodes.find((node) => node.name !== name) : undefined;
    const settings = (other?.knobs ?? []).filter((knob) => isAutomaticName(knob.name));
    return shown.ok ? agent.scheduler({ node: name, settings }) : shown;
  });
  return done.ok ? 0 : report(done.error, terminal);
}

// Who is somebody else on the next machine finds out now, and not when a program of his stays.
async function complainOfUsers(nodes: readonly NodeStatus__Output[], terminal: Terminal): Promise<void> {
  const reply = await withAgent((agent) => agent.inventories());
  const nameOf = (id: number): string => nodes.find((node) => node.id === id)?.name ?? String(id);
  for (const line of reply.ok ? differingUsers(reply.value.nodes, nameOf) : []) terminal.complain(line);
}

function readSeed(where: string): Result<{ host: string; port: number }> {
  const [, host, port] = /^([A-Za-z0-9.-]+)(?::(\d{1,5}))?$/.exec(where) ?? [];
  const number = port === undefined ? JOIN_PORT : Number(port);
  if (host === undefined || number < 1 || number > 65_535)
    return legacyRefuse(
      'bad-input',
      `${JSON.stringify(where)} is no HOST:PORT; krgadm init and krgadm token create print it`,
    );
  return ok({ host, port: number });
}

// The first that is not only for this machine itself.
function ownAddress(): string | undefined {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address;
}
