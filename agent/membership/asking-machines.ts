// Machines that ask to join without a token, on the node with the cluster's authority: whether they may, who waits,
// and what root answers. What they say of themselves decides nothing but which node they were before.
import { randomBytes, randomInt } from 'node:crypto';
import { join } from 'node:path';
import type { ServerWritableStream } from '@grpc/grpc-js';
import {
  ok,
  legacyRefuse,
  type AskingMachine,
  type AskingReply,
  type AskingRequest__Output,
  type AskReply,
  type AskRequest__Output,
  type JoinReply,
  type ProveReply,
  type ProveRequest__Output,
  type Refused,
  type Result,
} from '../../proto';
import { mostNodes } from '../../proto/pid';
import { toMessage } from '../cluster/peer-client';
import { KeyedMutex } from '../daemon/keyed-mutex';
import { RecordStore } from '../daemon/record-store';
import { macOf } from '../linux/neighbours';
import { claimObstacle, type Authority } from './authority';
import type { ClusterAgent } from './cluster-agent';
import { RememberedMachines } from './remembered-machines';
import { isSealedKey } from './sealed-key';
import { readToken } from './token-text';
import { WaitingList } from './waiting-list';

type Call = ServerWritableStream<AskRequest__Output, AskReply>;

interface Waiting {
  readonly call: Call;
  /** As this node sees them. */
  readonly address: string;
  readonly mac: string;
  readonly sinceMs: number;
  /** By which it can show that it is a machine that is remembered. */
  readonly nonce: string;
  /** Empty: it has not. */
  proof: Buffer;
}

/** How a machine is let in. */
interface Approval {
  /** For the journal. */
  readonly how: string;
  readonly remember: boolean;
}

/** Which node a machine became, by what it is known when it comes back with nothing. */
interface Known {
  readonly id: number;
  readonly machine: string;
}

/** Until then, and so many more, who asks is taken in. */
interface OpenDoor {
  readonly machines: number;
  left: number;
  readonly untilMs: number;
  readonly remember: boolean;
}

const LONGEST = 64; // of a word that a machine says of itself
const MOST_SECONDS = 86_400;
const SHUT: OpenDoor = { machines: 0, left: 0, untilMs: 0, remember: false };

export class AskingMachines {
  private readonly setting: RecordStore<{ readonly isAllowed: boolean }>;
  private readonly recordStore: RecordStore<Known>;
  private known: readonly Known[];
  private readonly remembered: RememberedMachines;
  private readonly waiting = new WaitingList<Waiting>(randomInt);
  private allowed: boolean;
  private door = SHUT;
  private readonly turns = new KeyedMutex();

  /** `admitted` is called when another machine was taken in. */
  constructor(
    private readonly agent: ClusterAgent,
    private readonly authority: Authority,
    private readonly admitted: () => void,
  ) {
    const { lib } = agent.config.paths;
    this.setting = new RecordStore(join(lib, 'authority', 'asking'), 'power');
    this.recordStore = new RecordStore(join(lib, 'authority', 'machines'), 'power');
    this.known = this.recordStore.readAll();
    this.remembered = new RememberedMachines(join(lib, 'authority', 'remembered'));
    this.allowed = this.setting.readAll()[0]?.isAllowed === true;
  }

  /** Whether machines may ask; nobody is taken in by that alone. */
  get isAllowed(): boolean {
    return this.allowed;
  }

  /** What root wants of them, and who waits then. */
  async act(request: AskingRequest__Output): Promise<Result<AskingReply>> {
    const { act, number, machines, seconds, remember } = request;
    if (act === 'allow' || act === 'forbid') this.allow(act === 'allow');
    else if (act === 'deny') return this.deny(number);
    else if (act === 'forget') return this.forget(number);
    else if (act === 'approve' && number !== '')
      return this.approve(number, { how: 'by its number', remember });
    else if (act === 'approve') return this.approveAll(machines, seconds, remember);
    return ok(this.tell());
  }

  /** A machine asks, and waits. */
  serve(call: Call): void {
    const { request } = call;
    const obstacle = this.allowed ? claimObstacle(request) : NOT_NOW;
    if (obstacle !== undefined) return end(call, { refusal: toMessage(obstacle.error) });
    const address = call
      .getPeer()
      .replace(/:\d+$/, '')
      .replace(/^::ffff:/, '');
    const nonce = randomBytes(32).toString('base64url');
    const machine = {
      call,
      address,
      mac: macOf(address),
      sinceMs: Date.now(),
      nonce,
      proof: Buffer.alloc(0),
    };
    const place = this.waiting.enter(machine);
    if (place === undefined) return end(call, { refusal: toMessage(FULL.error) });
    if (place.gone !== undefined) end(place.gone.call, { refusal: toMessage(CROWDED.error) });
    call.on('cancelled', () => this.waiting.leave(machine));
    const sealed = this.remembered.sealedOf(this.nodeOf(machine));
    call.write({ timeMs: Date.now(), number: place.number, sealed, nonce });
    void this.letIn(place.number);
  }

  /** A machine that waits says that its TPM vouches for it. Who cannot show it goes on waiting. */
  async prove({ number, signature }: ProveRequest__Output): Promise<ProveReply> {
    const machine = this.waiting.find(number);
    const proof = Buffer.from(signature);
    if (machine === undefined || !this.isProved(machine, proof)) return {};
    machine.proof = proof;
    await this.letIn(number);
    return {};
  }

  /**
   * Takes in who waits, while all are. Periodic: the node that a machine was may have been taken for alive when
   * it asked.
   */
  async look(): Promise<void> {
    for (const [number] of this.waiting.all) await this.letIn(number);
  }

  private allow(isAllowed: boolean): void {
    this.setting.write(1, { isAllowed });
    this.allowed = isAllowed;
    if (!isAllowed) this.deny('');
  }

  private deny(number: string): Result<AskingReply> {
    if (number === '') this.door = SHUT;
    const denied = this.waiting.all.filter(([other]) => number === '' || other === number);
    if (number !== '' && denied.length === 0) return nobody(number);
    for (const [, machine] of denied) {
      // it would be back in seconds; who only says that he is it takes nothing from it
      if (number !== '' && this.isProved(machine, machine.proof))
        this.remembered.forget(this.nodeOf(machine) ?? 0);
      this.waiting.leave(machine);
      end(machine.call, { refusal: toMessage(DENIED.error) });
    }
    return ok(this.tell());
  }

  private forget(node: string): Result<AskingReply> {
    const found = node === '' ? undefined : this.agent.peers.findMember(node);
    if (found?.ok === false) return found;
    for (const id of found === undefined ? this.remembered.ids : [found.value.id]) this.remembered.forget(id);
    return ok(this.tell());
  }

  private async approve(number: string, { how, remember }: Approval): Promise<Result<AskingReply>> {
    const machine = this.waiting.find(number);
    if (machine === undefined) return nobody(number);
    const { name } = machine.call.request;
    const before = this.nodeOf(machine);
    const { peers, journal, gossip } = this.agent;
    if (before !== undefined && ['alive', 'suspect'].includes(gossip.failureDetector.statusOf(before) ?? ''))
      return legacyRefuse(
        'failed',
        `${name} says that it is the machine of ${peers.name(before)}, which is there: wait until that is down, or krgadm netboot deny ${number}`,
      );
    const admitted = await this.admit(machine, before);
    if (!admitted.ok) return admitted;
    const { id = 0 } = admitted.value;
    this.remember(id, identityOf(machine));
    if (remember) this.remembered.keep(id, machine.call.request);
    if (this.waiting.find(number) !== machine)
      return legacyRefuse('unreachable', `${name} has gone meanwhile; when it asks again it is node ${id}`);
    this.waiting.leave(machine);
    end(machine.call, admitted.value);
    journal.add(
      'node',
      `${name} asked to join from ${machine.address} (${machine.mac || 'of another network'}) and was let in ${how}`,
    );
    this.admitted();
    return ok({ ...this.tell(), machines: [{ ...describe(number, machine), id }] });
  }

  // Whoever comes without a token gets one for itself, which never leaves this agent.
  private async admit({ call }: Waiting, before: number | undefined): Promise<Result<JoinReply>> {
    const { tokens } = this.authority;
    const now = new Date();
    const made = tokens.create(1, true, now.getTime(), undefined, true);
    if (!made.ok) return made;
    const id = readToken(made.value)?.id ?? '';
    const { request: requestPem, name, address, port } = call.request;
    const claim = {
      requestPem,
      name,
      address,
      port,
      tasks: false,
      ...(before === undefined ? {} : { before }),
    };
    try {
      return await this.authority.admit(id, claim, now);
    } finally {
      tokens.revoke(id, now.getTime());
    }
  }

  private approveAll(machines: number, seconds: number, remember: boolean): Result<AskingReply> {
    if (!(machines >= 1 && machines < mostNodes() && seconds >= 1 && seconds <= MOST_SECONDS))
      return legacyRefuse(
        'bad-input',
        `so many machines for so long are taken in: 1 to ${mostNodes() - 1}, for a day at most`,
      );
    this.door = { machines, left: machines, untilMs: performance.now() + seconds * 1000, remember };
    void this.look();
    return ok(this.tell());
  }

  private isProved(machine: Waiting, proof: Buffer): boolean {
    return this.remembered.isProved(this.nodeOf(machine), proof, machine.nonce, machine.call.request.request);
  }

  // Who cannot be taken in goes on waiting: root hears why when he approves it. One after the other, so that who has
  // gone before its turn gets no id; one that has gone since has used its place, for its id is given out.
  private letIn(number: string): Promise<void> {
    return this.turns.runExclusive(0, async () => {
      const { door } = this;
      const machine = this.waiting.find(number);
      // looked at anew: it may have been forgotten since, or removed
      if (machine !== undefined && this.isProved(machine, machine.proof))
        return void (await this.tryTo(number, { how: 'as its TPM vouches for it', remember: true }));
      if (door.left === 0 || performance.now() > door.untilMs) return;
      const how = `with all, ${door.machines - door.left + 1} of ${door.machines}`;
      const approved = await this.tryTo(number, { how, remember: door.remember });
      if (approved.ok || approved.error.kind === 'unreachable') door.left -= 1;
    });
  }

  private tryTo(number: string, approval: Approval): Promise<Result<AskingReply>> {
    return this.approve(number, approval).catch((error: unknown) => legacyRefuse('failed', String(error)));
  }

  private remember(id: number, machine: string | undefined): void {
    if (machine === undefined || this.known.some((one) => one.id === id && one.machine === machine)) return;
    this.recordStore.write(id, { id, machine });
    this.known = [...this.known.filter((one) => one.id !== id), { id, machine }];
  }

  private nodeOf(machine: Waiting): number | undefined {
    const identity = identityOf(machine);
    return this.known.find(
      (one) => one.machine === identity && this.agent.peers.members.some(({ id }) => id === one.id),
    )?.id;
  }

  private tell(): AskingReply {
    const isOpen = this.door.left > 0 && performance.now() <= this.door.untilMs;
    const { members } = this.agent.peers;
    return {
      allowed: this.allowed,
      machines: this.waiting.all.map(([number, machine]) => ({
        ...describe(number, machine),
        id: this.nodeOf(machine) ?? 0,
      })),
      left: isOpen ? this.door.left : 0,
      untilMs: isOpen ? Math.round(Date.now() + this.door.untilMs - performance.now()) : 0,
      remembered: members.filter(({ id }) => this.remembered.ids.includes(id)).map(({ name }) => name),
    };
  }
}

const NOT_NOW = legacyRefuse(
  'not-permitted',
  'machines may not ask to join this cluster now: on its first node, root types krgadm netboot allow',
);
const FULL = legacyRefuse(
  'busy',
  'as many machines as may wait already: ask again when some have been answered',
);
const CROWDED = legacyRefuse('busy', 'too many ask from the address of this machine: ask again');
const DENIED = legacyRefuse('not-permitted', 'the cluster does not take this machine in');

function nobody(number: string): Refused {
  return legacyRefuse(
    'not-found',
    `no machine shows ${JSON.stringify(number.slice(0, 20))} now; krgadm netboot list has those that ask`,
  );
}

function end(call: Call, joined: JoinReply): void {
  call.write({ timeMs: Date.now(), number: '', joined });
  call.end();
}

// Cheap computers of a series have the same UUID, so the card belongs to it.
function identityOf({ mac, call: { request } }: Waiting): string | undefined {
  const card = mac || request.mac.slice(0, LONGEST);
  return card === '' ? undefined : `${request.product.slice(0, LONGEST)} ${card}`;
}

function describe(number: string, { address, mac, sinceMs, call }: Waiting): AskingMachine {
  const { name, model, cpus, memory } = call.request;
  const hasTpm = isSealedKey(call.request);
  return { number, address, mac, sinceMs, name, model: model.slice(0, LONGEST), cpus, memory, hasTpm };
}
