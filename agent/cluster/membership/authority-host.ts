// Runs the cluster's certificate authority (CA) on this node for as long as the node holds the CA key and the
// roster names the node as the CA's location. Also implements `krgadm ca`: backup, restore and move.
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { AuthorityReply, AuthorityRequest__Output } from '../../../proto';
import { ok, refusal, refuse, refused, type Refusal, type Result } from '../../../proto/errors';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { RecordStore } from '../../platform/daemon/record-store';
import { fingerprintOf } from '../rpc/member-certificate';
import { isSameHolder, isFullNode, tenureOf, type ClusterNode, type NamedMember } from '../rpc/member-names';
import { refusalOfResult, toRefusalMessage } from '../rpc/peer-client';
import type { Roster } from '../rpc/roster';
import { signAuthority } from '../rpc/roster-entries';
import { Authority } from './authority';
import { decodeBackup, encodeBackup, type AuthorityBackup } from './authority-backup';
import type { ClusterContext } from './cluster-context';
import { JoinRequests } from './join-requests';
import { JoinServer } from './join-server';
import { writePrivateFile } from './node-files';
import { APPROVALS_DIRECTORY } from './remembered-machines';
import type { RosterExchange } from './roster-exchange';

type Dependencies = Pick<ClusterContext, 'config' | 'gossip' | 'identity' | 'journal' | 'log' | 'peers'>;
type Outcome = Result<Pick<AuthorityReply, 'backup' | 'unreachable'>>;

const HANDOVER_TIMEOUT_MS = 5000;

/** The services that exist only on the node that runs the CA. */
export interface AuthorityServices {
  readonly authority: Authority;
  readonly joinRequests: JoinRequests;
  readonly joinServer: JoinServer;
}

export class AuthorityHost {
  private readonly keyFile: string;
  private readonly mutex = new KeyedMutex();
  private running: AuthorityServices | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly roster: Roster,
    private readonly exchange: RosterExchange,
  ) {
    const { tls } = agent.config;
    this.keyFile = tls.authority_key ?? join(dirname(tls.ca), '../authority/key.pem');
    roster.on('changed', () => this.sync());
    this.sync();
  }

  /** The CA's services, or a refusal that says why this node does not run the CA. */
  get services(): Result<AuthorityServices> {
    this.sync();
    if (this.running !== undefined) return ok(this.running);
    return this.isDesignated
      ? refuse('ca-key-missing', { file: this.keyFile })
      : refuse('not-first-node', { node: this.agent.peers.name(this.roster.authority.node) });
  }

  /** Executes a `krgadm ca` action, and reports the resulting state. */
  async handle(request: AuthorityRequest__Output): Promise<AuthorityReply> {
    const outcome =
      request.action === '' ? ok({}) : await this.mutex.runExclusive(0, () => this.execute(request));
    return outcome.ok ? { ...this.status(), ...outcome.value } : { refusal: toRefusalMessage(outcome.error) };
  }

  /**
   * Handles the `TakeAuthority` RPC: stores the key and the state. The CA starts here only when the caller's
   * record of the move arrives.
   */
  take(caller: number, bytes: Buffer): Refusal | undefined {
    if (caller !== this.roster.authority.node || caller === this.agent.peers.self.id)
      return refusal('not-first-node', { node: this.agent.peers.name(this.roster.authority.node) });
    // A move away from this node that is still in progress would delete the returned key.
    if (this.mutex.isBusy) return refusal('ca-busy', { node: this.agent.peers.self.name });
    const backup = decodeBackup(bytes, this.agent.identity.ca);
    if (!backup.ok) return backup.error;
    this.roster.merge(backup.value.roster);
    this.install(backup.value);
    return undefined;
  }

  close(): void {
    this.running?.joinServer.close();
    this.running = undefined;
  }

  private get holder(): NamedMember {
    return { id: this.roster.authority.node, tenure: this.roster.authority.tenure };
  }

  private get isDesignated(): boolean {
    return isSameHolder(this.holder, this.agent.peers.self) && !this.agent.peers.isSelfRemoved;
  }

  // Starts or stops the services, to match the roster and the presence of the key.
  private sync(): void {
    const { journal, peers } = this.agent;
    const shouldRun = this.isDesignated && existsSync(this.keyFile);
    if (shouldRun) return void (this.running ??= this.createServices());
    if (this.running === undefined) return;
    this.close();
    const reason = this.isDesignated
      ? `${this.keyFile} is missing`
      : `it has moved to ${peers.name(this.holder.id)}`;
    journal.add('node', `${peers.self.name} no longer runs the certificate authority: ${reason}`);
  }

  private createServices(): AuthorityServices {
    const { agent, exchange, roster, keyFile } = this;
    const authority = new Authority(agent, roster, keyFile);
    const broadcastRoster = (): void => void exchange.syncWithAll();
    const joinRequests = new JoinRequests(agent, authority, broadcastRoster);
    const joinServer = new JoinServer(agent, authority, joinRequests, agent.identity, broadcastRoster);
    return { authority, joinRequests, joinServer };
  }

  private status(): AuthorityReply {
    const { identity, peers } = this.agent;
    const { node, backedUpMs } = this.roster.authority;
    return {
      node,
      name: peers.name(node),
      isLocal: this.isDesignated,
      isReachable: this.isDesignated ? this.services.ok : this.exchange.isReachable(node),
      fingerprint: fingerprintOf(identity.ca.toString()).toString('base64url'),
      expiresMs: identity.authorityExpiresMs,
      backedUpMs,
      keyFile: this.keyFile,
      hasKey: existsSync(this.keyFile),
    };
  }

  private async execute({ action, target, backup, force }: AuthorityRequest__Output): Promise<Outcome> {
    if (action === 'restore') return this.restore(backup, force);
    const { services } = this;
    if (!services.ok) return services;
    if (action === 'move') return this.move(target);
    // A restore must not revive machines that were forgotten after the backup.
    if (action === 'backup') return ok({ backup: encodeBackup({ ...this.snapshot(), remembered: [] }) });
    if (action !== 'backed-up') return refuse('agent-rejected-request', { error: 'unknown action' });
    this.publish({ ...this.roster.authority, backedUpMs: Date.now() });
    await this.exchange.syncWithAll();
    return ok({});
  }

  // The commit point is the new record in this node's roster. Until then the successor's key is inactive, and
  // afterwards this node's key is, so an interruption never leaves two active CAs, or no key.
  private async move(target: string): Promise<Outcome> {
    const { peers, journal } = this.agent;
    const found = peers.findMember(target);
    if (!found.ok) return found;
    const successor = found.value;
    if (successor.id === peers.self.id) return refuse('ca-already-here', { node: successor.name });
    if (!isFullNode(successor)) return refuse('ca-needs-trusted-node', { node: successor.name });
    await this.exchange.syncWithNode(successor.id); // the successor must know that this node runs the CA
    const request = { backup: encodeBackup(this.snapshot()) };
    const problem = refusalOfResult(
      await peers.call(successor.id, 'TakeAuthority', request, HANDOVER_TIMEOUT_MS),
    );
    if (problem !== undefined) return refused(problem);
    const { services } = this; // a restore elsewhere may have been reported in the meantime
    if (!services.ok) return services;
    const isMember = (): boolean => peers.members.some((node) => isSameHolder(node, successor));
    const removed = refuse('ca-successor-removed', { node: successor.name, file: this.keyFile });
    if (!isMember()) return removed;
    this.designate(successor, 0);
    const unreachable = await this.exchange.syncWithAll();
    if (!isMember()) return removed;
    if (unreachable.includes(successor.name))
      return refuse('ca-move-unconfirmed', { node: successor.name, file: this.keyFile });
    rmSync(this.keyFile);
    rmSync(this.stateDirectory, { recursive: true, force: true });
    journal.add('node', `the certificate authority moved from ${peers.self.name} to ${successor.name}`);
    return ok({ unreachable });
  }

  // The rosters of the other nodes, not the backup, are the source of truth about joins and removals. Merging
  // only ever adds newer entries, so a stale backup cannot undo anything.
  private async restore(bytes: Buffer, force: boolean): Promise<Outcome> {
    const { peers, journal, identity } = this.agent;
    const backup = decodeBackup(bytes, identity.ca);
    if (!backup.ok) return backup;
    if (!isFullNode(peers.self)) return refuse('ca-needs-trusted-node', { node: peers.self.name });
    this.roster.merge(backup.value.roster);
    const obstacle = this.findRestoreObstacle(await this.exchange.syncWithAll(), force);
    if (obstacle !== undefined) return refused(obstacle);
    this.install(backup.value);
    this.designate(peers.self, backup.value.createdMs);
    journal.add('node', `the certificate authority was restored on ${peers.self.name}`);
    return ok({ unreachable: await this.exchange.syncWithAll() });
  }

  private findRestoreObstacle(unreachable: readonly string[], force: boolean): Refusal | undefined {
    const { peers } = this.agent;
    if (peers.isSelfRemoved) return refusal('renewal-not-member', { node: peers.self.id });
    if (this.services.ok) return refusal('ca-already-here', { node: peers.self.name });
    if (force) return undefined;
    const previous = peers.otherMembers.find((node) => isSameHolder(node, this.holder));
    if (previous !== undefined && !unreachable.includes(previous.name))
      return refusal('ca-still-running', { node: previous.name, self: peers.self.name });
    const silent = peers.otherMembers.filter(
      (node) => node !== previous && isFullNode(node) && unreachable.includes(node.name),
    );
    return silent.length === 0
      ? undefined
      : refusal('ca-restore-nodes-unreachable', { nodes: silent.map(({ name }) => name).join(', ') });
  }

  private designate(node: ClusterNode, backedUpMs: number): void {
    const previous = this.roster.authority;
    this.publish({
      node: node.id,
      tenure: tenureOf(node),
      // The time orders two restores that did not know of each other.
      term: Math.max(Date.now(), previous.term + 1),
      backedUpMs: Math.max(backedUpMs, previous.backedUpMs),
    });
  }

  private publish(record: Roster['authority']): void {
    const ca = new X509Certificate(this.agent.identity.ca);
    this.roster.merge({ authority: signAuthority(record, ca, readFileSync(this.keyFile, 'utf8')) });
  }

  private get stateDirectory(): string {
    return join(this.agent.config.paths.lib, 'authority');
  }

  private storeOf<Name extends 'machines' | 'remembered'>(
    name: Name,
  ): RecordStore<AuthorityBackup[Name][number]> {
    return new RecordStore(
      join(this.stateDirectory, name === 'machines' ? name : APPROVALS_DIRECTORY),
      'power',
    );
  }

  private snapshot(): AuthorityBackup {
    return {
      createdMs: Date.now(),
      keyPem: readFileSync(this.keyFile, 'utf8'),
      roster: this.roster.toMessage(),
      machines: this.storeOf('machines').readAll(),
      remembered: this.storeOf('remembered').readAll(),
    };
  }

  // Discards the tokens and settings of an earlier period as the CA, which may have been revoked since. Keeps
  // the local machine records, which may be newer than the backup.
  private install(backup: AuthorityBackup): void {
    const kept = this.storeOf('machines')
      .readAll()
      .filter(
        (local) => !backup.machines.some((other) => other.id === local.id && other.tenure >= tenureOf(local)),
      );
    rmSync(this.stateDirectory, { recursive: true, force: true });
    for (const name of ['machines', 'remembered'] as const)
      for (const record of backup[name]) this.storeOf(name).write(record.id, record);
    for (const record of kept) {
      this.storeOf('machines').write(record.id, record);
      this.storeOf('remembered').remove(record.id); // the key of an earlier holder of the ID
    }
    writePrivateFile(this.keyFile, backup.keyPem);
  }
}
