// Server side of joining without a token, as netbooted machines do. Runs on the CA node, which holds the
// cluster's certificate authority. A machine sends a request, displays a four-digit approval code, and waits
// until root approves or denies that code. Approved machines join as workers.
//
// A machine's unverified claims about its hardware determine only which previous node ID the machine gets
// back. A *remembered* machine needs no manual approval if its TPM proves its identity (see sealed-key.ts).
import { randomBytes, randomInt } from 'node:crypto';
import { join } from 'node:path';
import {
  ok,
  refuse,
  type PendingJoin,
  type PendingJoinsReply,
  type PendingJoinsRequest__Output,
  type ApprovalReply,
  type ApprovalRequest__Output,
  type JoinReply,
  type AttestReply,
  type AttestRequest__Output,
  type Refused,
  type Result,
} from '../../../proto';
import { maxNodes } from '../../../proto/pid';
import { isSameHolder, tenureOf } from '../rpc/member-names';
import { toRefusalMessage } from '../rpc/peer-client';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { RecordStore } from '../../platform/daemon/record-store';
import { macOf } from '../../platform/linux/neighbors';
import { validateClaim, type Authority } from './authority';
import type { ClusterContext } from './cluster-context';
import type { JoinCall } from './join-sessions';
import { APPROVALS_DIRECTORY, RememberedMachines } from './remembered-machines';
import { isSealedKey } from './sealed-key';
import { parseToken } from './token-format';
import { WaitingList } from './waiting-list';

type Dependencies = Pick<ClusterContext, 'config' | 'gossip' | 'journal' | 'peers'>;

type Call = JoinCall<ApprovalRequest__Output, ApprovalReply>;

interface Waiting {
  readonly call: Call;
  /** The machine's IP and MAC addresses as this node observes them, not as claimed. */
  readonly address: string;
  readonly mac: string;
  readonly sinceMs: number;
  /** The challenge that a remembered machine signs to prove its identity. */
  readonly nonce: string;
  /** The machine's signature of the nonce; empty until a valid signature arrives. */
  proof: Buffer;
}

/**
 * The details of one approval. `remember` stores the machine's TPM key for later automatic approval.
 */
interface Approval {
  /** How the machine was approved, for the journal. */
  readonly description: string;
  readonly remember: boolean;
}

/**
 * Maps a machine's hardware identity (see `identityOf`) to its node ID, so that a diskless machine gets the
 * same ID after a reboot.
 */
interface MachineRecord {
  readonly id: number;
  readonly machine: string;
  /** The record is void once the ID has another holder; see `NamedMember.tenure`. */
  readonly tenure?: number;
}

/**
 * The state of `krgadm netboot approve --all`: the next `left` requests before `untilMs` are approved
 * automatically.
 */
interface ApprovalWindow {
  readonly machines: number;
  left: number;
  readonly untilMs: number;
  readonly remember: boolean;
}

const MAX_FIELD_LENGTH = 64; // for the model, UUID and MAC address that a machine reports
const MAX_WINDOW_SECONDS = 86_400;
const CLOSED_WINDOW: ApprovalWindow = { machines: 0, left: 0, untilMs: 0, remember: false };

export class JoinRequests {
  private readonly setting: RecordStore<{ readonly isAllowed: boolean }>;
  private readonly recordStore: RecordStore<MachineRecord>;
  private machineRecords: readonly MachineRecord[];
  private readonly remembered: RememberedMachines;
  private readonly waiting = new WaitingList<Waiting>(randomInt);
  private allowed: boolean;
  private approvalWindow = CLOSED_WINDOW;
  private readonly mutex = new KeyedMutex();

  /** @param onAdmitted called after each machine is admitted */
  constructor(
    private readonly agent: Dependencies,
    private readonly authority: Authority,
    private readonly onAdmitted: () => void,
  ) {
    const { lib } = agent.config.paths;
    this.setting = new RecordStore(join(lib, 'authority', 'asking'), 'power');
    this.recordStore = new RecordStore(join(lib, 'authority', 'machines'), 'power');
    this.machineRecords = this.recordStore.readAll();
    this.remembered = new RememberedMachines(join(lib, 'authority', APPROVALS_DIRECTORY));
    this.allowed = this.setting.readAll()[0]?.isAllowed === true;
  }

  /** Whether join requests are accepted. Each request still needs approval. */
  get isAllowed(): boolean {
    return this.allowed;
  }

  /**
   * Executes an administrator's action, and returns the current status. The reply lists the waiting machines,
   * or, after an approval by code, the approved machine.
   */
  async handle(request: PendingJoinsRequest__Output): Promise<Result<PendingJoinsReply>> {
    const { action, approvalCode, machineCount, seconds, remember } = request;
    if (action === 'allow' || action === 'forbid') this.allow(action === 'allow');
    else if (action === 'deny') return this.deny(approvalCode);
    else if (action === 'forget') return this.forget(approvalCode);
    else if (action === 'approve' && approvalCode !== '')
      return this.mutex.runExclusive(0, () =>
        this.approve(approvalCode, { description: 'by approval code', remember }),
      );
    else if (action === 'approve') return this.approveAll(machineCount, seconds, remember);
    return ok(this.status());
  }

  /**
   * Handles `RequestApproval`: queues the machine and sends its approval code. The call stays open until the
   * request is decided.
   */
  serve(call: Call): void {
    const { request } = call;
    const problem = this.allowed ? validateClaim(request) : REQUESTS_DISABLED;
    if (problem !== undefined) return finishCall(call, { refusal: toRefusalMessage(problem.error) });
    const { address } = call;
    const nonce = randomBytes(32).toString('base64url');
    const machine = {
      call,
      address,
      mac: macOf(address),
      sinceMs: Date.now(),
      nonce,
      proof: Buffer.alloc(0),
    };
    const slot = this.waiting.add(machine);
    if (slot === undefined) return finishCall(call, { refusal: toRefusalMessage(QUEUE_FULL.error) });
    if (slot.evicted !== undefined)
      finishCall(slot.evicted.call, { refusal: toRefusalMessage(TOO_MANY_FROM_ADDRESS.error) });
    call.on('cancelled', () => this.waiting.remove(machine));
    const sealedKey = this.remembered.sealedOf(this.nodeOf(machine));
    call.write({ timeMs: Date.now(), approvalCode: slot.approvalCode, sealedKey, nonce });
    void this.autoApprove(slot.approvalCode);
  }

  /**
   * Handles `Attest`: approves a remembered machine whose TPM-backed signature is valid. A machine with an
   * invalid signature keeps waiting.
   */
  async prove({ approvalCode, signature }: AttestRequest__Output): Promise<AttestReply> {
    const machine = this.waiting.find(approvalCode);
    const proof = Buffer.from(signature);
    if (machine === undefined || !this.isProved(machine, proof)) return {};
    machine.proof = proof;
    await this.autoApprove(approvalCode);
    return {};
  }

  /**
   * Retries automatic approval for all waiting machines. Called periodically, because a rebooted machine's
   * previous node may still have counted as alive at the time of the request.
   */
  async approvePending(): Promise<void> {
    for (const [number] of this.waiting.all) await this.autoApprove(number);
  }

  private allow(isAllowed: boolean): void {
    this.setting.write(1, { isAllowed });
    this.allowed = isAllowed;
    if (!isAllowed) this.deny('');
  }

  private deny(number: string): Result<PendingJoinsReply> {
    if (number === '') this.approvalWindow = CLOSED_WINDOW;
    const denied = this.waiting.all.filter(([other]) => number === '' || other === number);
    if (number !== '' && denied.length === 0) return unknownCodeRefusal(number);
    for (const [, machine] of denied) {
      // Forget a remembered machine, or the machine would rejoin automatically within seconds. The proof is
      // required, so that denying an impostor does not affect the real machine.
      if (number !== '' && this.isProved(machine, machine.proof))
        this.remembered.forget(this.nodeOf(machine) ?? 0);
      this.waiting.remove(machine);
      finishCall(machine.call, { refusal: toRefusalMessage(DENIED.error) });
    }
    return ok(this.status());
  }

  private forget(node: string): Result<PendingJoinsReply> {
    const found = node === '' ? undefined : this.agent.peers.findMember(node);
    if (found?.ok === false) return found;
    for (const id of found === undefined ? this.remembered.ids : [found.value.id]) this.remembered.forget(id);
    return ok(this.status());
  }

  // The caller must hold the mutex, because the machine stays in the waiting list during its admission.
  private async approve(
    number: string,
    { description, remember }: Approval,
  ): Promise<Result<PendingJoinsReply>> {
    const machine = this.waiting.find(number);
    if (machine === undefined) return unknownCodeRefusal(number);
    const { name } = machine.call.request;
    const previousId = this.nodeOf(machine);
    const { peers, journal, gossip } = this.agent;
    if (
      previousId !== undefined &&
      ['alive', 'suspect'].includes(gossip.failureDetector.statusOf(previousId) ?? '')
    )
      return refuse('machine-already-online', { name, node: peers.name(previousId), code: number });
    const admission = await this.admit(machine, previousId);
    if (!admission.ok) return admission;
    const { id = 0 } = admission.value;
    if (previousId === undefined) this.remembered.forget(id); // the key of an earlier holder of the ID
    this.recordMachine(id, identityOf(machine));
    if (remember) this.remembered.remember(id, machine.call.request);
    if (this.waiting.find(number) !== machine) return refuse('join-request-withdrawn', { name, id });
    this.waiting.remove(machine);
    finishCall(machine.call, admission.value);
    journal.add(
      'node',
      `${name} requested to join from ${machine.address} (${machine.mac || 'MAC unknown'}) and was approved ${description}`,
    );
    this.onAdmitted();
    return ok({ ...this.status(), machines: [{ ...describe(number, machine), id }] });
  }

  // Admits a machine as a worker, by way of a temporary single-use token that never leaves this agent.
  private async admit({ call }: Waiting, previousId: number | undefined): Promise<Result<JoinReply>> {
    const { tokens } = this.authority;
    const now = new Date();
    const token = tokens.create(1, 1, now.getTime(), undefined, true);
    if (!token.ok) return token;
    const id = parseToken(token.value)?.id ?? '';
    const { csr: requestPem, name, address, port } = call.request;
    const claim = {
      requestPem,
      name,
      address,
      port,
      isRootless: false,
      ...(previousId === undefined ? {} : { previousId }),
    };
    try {
      return await this.authority.admit(id, claim, now);
    } finally {
      tokens.revoke(id, now.getTime());
    }
  }

  private approveAll(machines: number, seconds: number, remember: boolean): Result<PendingJoinsReply> {
    if (!(machines >= 1 && machines < maxNodes() && seconds >= 1 && seconds <= MAX_WINDOW_SECONDS))
      return refuse('approval-window-out-of-range', { max: maxNodes() - 1 });
    this.approvalWindow = {
      machines,
      left: machines,
      untilMs: performance.now() + seconds * 1000,
      remember,
    };
    void this.approvePending();
    return ok(this.status());
  }

  private isProved(machine: Waiting, proof: Buffer): boolean {
    return this.remembered.isProved(this.nodeOf(machine), proof, machine.nonce, machine.call.request.csr);
  }

  // Approves a machine that has a valid TPM proof or falls within the approval window. On failure the machine
  // keeps waiting, and root sees the reason on a manual approval.
  //
  // Approvals are serialized, so that a machine that disconnects before its turn gets no node ID. A
  // machine that disconnects during its turn counts against the window, because its ID has been assigned.
  private autoApprove(number: string): Promise<void> {
    return this.mutex.runExclusive(0, async () => {
      const { approvalWindow } = this;
      const machine = this.waiting.find(number);
      // Verify the proof again: the machine may have been forgotten, or its node removed, in the meantime.
      if (machine !== undefined && this.isProved(machine, machine.proof))
        return void (await this.tryApprove(number, {
          description: 'by TPM attestation',
          remember: true,
        }));
      if (!isOpen(approvalWindow) || this.claimsRememberedId(machine)) return;
      const description = `by --all (${approvalWindow.machines - approvalWindow.left + 1} of ${approvalWindow.machines})`;
      const approved = await this.tryApprove(number, {
        description,
        remember: approvalWindow.remember,
      });
      if (approved.ok || approved.error.kind === 'unreachable') approvalWindow.left -= 1;
    });
  }

  // A remembered ID needs a TPM proof or a manual approval, because a new holder could replace the sealed key.
  private claimsRememberedId(machine: Waiting | undefined): boolean {
    const id = machine && this.nodeOf(machine);
    return id !== undefined && this.remembered.ids.includes(id);
  }

  private tryApprove(number: string, approval: Approval): Promise<Result<PendingJoinsReply>> {
    return this.approve(number, approval).catch((error: unknown) =>
      refuse('join-approval-failed', { error: String(error) }),
    );
  }

  private recordMachine(id: number, machine: string | undefined): void {
    if (machine === undefined) return;
    const record = { id, machine, tenure: tenureOf(this.agent.peers.members.find((node) => node.id === id)) };
    if (this.machineRecords.some((other) => isSameHolder(other, record) && other.machine === machine)) return;
    this.recordStore.write(id, record);
    this.machineRecords = [...this.machineRecords.filter((other) => other.id !== id), record];
  }

  private nodeOf(machine: Waiting): number | undefined {
    const identity = identityOf(machine);
    return this.machineRecords.find(
      (record) =>
        record.machine === identity && this.agent.peers.members.some((node) => isSameHolder(node, record)),
    )?.id;
  }

  private status(): PendingJoinsReply {
    const isWindowOpen = isOpen(this.approvalWindow);
    const { members } = this.agent.peers;
    return {
      allowed: this.allowed,
      machines: this.waiting.all.map(([number, machine]) => ({
        ...describe(number, machine),
        id: this.nodeOf(machine) ?? 0,
      })),
      autoApprovalsLeft: isWindowOpen ? this.approvalWindow.left : 0,
      untilMs: isWindowOpen ? Math.round(Date.now() + this.approvalWindow.untilMs - performance.now()) : 0,
      remembered: members
        .filter((node) => this.remembered.ids.includes(node.id))
        .filter((node) => this.machineRecords.some((record) => isSameHolder(record, node)))
        .map(({ name }) => name),
    };
  }
}

const REQUESTS_DISABLED = refuse('join-requests-disabled');
const QUEUE_FULL = refuse('join-queue-full');
const TOO_MANY_FROM_ADDRESS = refuse('too-many-join-requests');
const DENIED = refuse('join-request-denied');

function isOpen({ left, untilMs }: { readonly left: number; readonly untilMs: number }): boolean {
  return left > 0 && performance.now() <= untilMs;
}

function unknownCodeRefusal(number: string): Refused {
  return refuse('unknown-approval-code', { code: JSON.stringify(number.slice(0, 20)) });
}

function finishCall(call: Call, joined: JoinReply): void {
  call.write({ timeMs: Date.now(), approvalCode: '', joined });
  call.end();
}

// Identifies a machine by its DMI product UUID and MAC address. The UUID alone is not enough, because cheap
// computers of one model often share a UUID.
function identityOf({ mac, call: { request } }: Waiting): string | undefined {
  const macAddress = mac || request.mac.slice(0, MAX_FIELD_LENGTH);
  return macAddress === '' ? undefined : `${request.productUuid.slice(0, MAX_FIELD_LENGTH)} ${macAddress}`;
}

function describe(approvalCode: string, { address, mac, sinceMs, call }: Waiting): PendingJoin {
  const { name, model, cpus, memoryBytes } = call.request;
  const hasTpm = isSealedKey(call.request);
  return {
    approvalCode,
    address,
    mac,
    sinceMs,
    name,
    model: model.slice(0, MAX_FIELD_LENGTH),
    cpus,
    memoryBytes,
    hasTpm,
  };
}
