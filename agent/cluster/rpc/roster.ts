// The roster: this node's copy of the cluster's member certificates and node removals. The cluster's
// certificate authority (CA) signs every entry, so any peer may relay entries. The entries are stored
// durably.
import { createHash, X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { MAX_NODE } from '../../../proto/pid';
import type { Roster as RosterMessage, Roster__Output } from '../../../proto';
import { parseMemberCertificate, type Member } from './member-certificate';
import { RecordStore } from '../../platform/daemon/record-store';
import { verifyRemoval, type SignedRemoval } from './signed-removal';

interface RosterEvents {
  changed: [];
  /** A signed removal of a node, possibly of this node, has been applied. */
  removed: [node: number];
}

interface RemovalRecord {
  readonly node: number;
  readonly signature: string;
}

/**
 * Keeps every removal, and the newest certificate of each node. Rosters therefore converge after merging, in
 * any order.
 */
export class Roster extends EventEmitter<RosterEvents> {
  private readonly members = new Map<number, Member>();
  private readonly removals = new Map<number, SignedRemoval>();
  private readonly stores: {
    readonly members: RecordStore<Pick<Member, 'certPem'>>;
    readonly removals: RecordStore<RemovalRecord>;
  };
  private readonly authority: X509Certificate;

  /**
   * @param libDirectory the agent's directory for persistent state
   * @param authorityPem the CA certificate, which verifies all entries
   */
  constructor(libDirectory: string, authorityPem: string | Buffer) {
    super();
    this.authority = new X509Certificate(authorityPem);
    this.stores = {
      members: new RecordStore(join(libDirectory, 'members'), 'power'),
      removals: new RecordStore(join(libDirectory, 'removed'), 'power'),
    };
    for (const { node, signature } of this.stores.removals.readAll())
      this.applyRemoval({ node, signature: Buffer.from(signature, 'base64') }, false);
    for (const { certPem } of this.stores.members.readAll()) this.applyCertificate(certPem, false);
  }

  /**
   * Returns whether the certificate is a valid roster entry: issued by the CA, and stating the node's
   * endpoint.
   */
  static isEntry(certPem: string, authorityPem: string | Buffer): boolean {
    return parseMemberCertificate(certPem, new X509Certificate(authorityPem)) !== undefined;
  }

  /** The current members, sorted by ID. */
  get nodes(): readonly Member[] {
    return [...this.members.values()]
      .filter(({ id }) => !this.removals.has(id))
      .sort((left, right) => left.id - right.id);
  }

  /** The former members that have been removed. */
  get removedNodes(): readonly Member[] {
    return [...this.members.values()].filter(({ id }) => this.removals.has(id));
  }

  isRemoved(node: number): boolean {
    return this.removals.has(node);
  }

  /** The highest node ID known to have been assigned, or 0 for an empty roster. */
  get lastId(): number {
    return Math.max(0, ...this.members.keys(), ...this.removals.keys());
  }

  /** Verifies and stores a node's certificate. Returns whether the roster changed. */
  addCertificate(certPem: string): boolean {
    const isNew = this.applyCertificate(certPem, true);
    if (isNew) this.emit('changed');
    return isNew;
  }

  remove(removal: SignedRemoval): boolean {
    const isNew = this.applyRemoval(removal, true);
    if (isNew) this.emitRemovals([removal.node]);
    return isNew;
  }

  /** Verifies and stores the entries of a peer's roster. Returns whether the roster changed. */
  merge({ certificates, removals }: Pick<Roster__Output, 'certificates' | 'removals'>): boolean {
    const removed = removals
      .slice(0, MAX_NODE)
      .filter(({ node, signature }) => this.applyRemoval({ node, signature: Buffer.from(signature) }, true));
    const added = certificates.slice(0, MAX_NODE).filter((certPem) => this.applyCertificate(certPem, true));
    if (removed.length > 0) this.emitRemovals(removed.map(({ node }) => node));
    else if (added.length > 0) this.emit('changed');
    return removed.length > 0 || added.length > 0;
  }

  /** Serializes the whole roster for a peer. */
  toMessage(): RosterMessage {
    const certificates = [...this.members.values()].map(({ certPem }) => certPem);
    return { digest: this.digest(), certificates, removals: [...this.removals.values()] };
  }

  /** Returns a SHA-256 hash that is equal for rosters with the same entries. */
  digest(): Buffer {
    const removed = [...this.removals.keys()].sort((left, right) => left - right).join();
    const members = [...this.members.values()]
      .sort((left, right) => left.id - right.id)
      .map(({ certPem }) => certPem.trim());
    return createHash('sha256')
      .update([removed, ...members].join('\n'))
      .digest();
  }

  private emitRemovals(removedIds: readonly number[]): void {
    this.emit('changed');
    for (const node of removedIds) this.emit('removed', node);
  }

  private applyCertificate(certPem: string, shouldPersist: boolean): boolean {
    const member = [...this.members.values()].some((existing) => existing.certPem === certPem)
      ? undefined
      : parseMemberCertificate(certPem, this.authority);
    if (member === undefined || (this.members.get(member.id)?.validFromMs ?? -Infinity) >= member.validFromMs)
      return false;
    if (shouldPersist) this.stores.members.write(member.id, { certPem });
    this.members.set(member.id, member);
    return true;
  }

  private applyRemoval(removal: SignedRemoval, shouldPersist: boolean): boolean {
    if (this.removals.has(removal.node) || !verifyRemoval(removal, this.authority)) return false;
    if (shouldPersist)
      this.stores.removals.write(removal.node, {
        node: removal.node,
        signature: removal.signature.toString('base64'),
      });
    this.removals.set(removal.node, removal);
    return true;
  }
}
