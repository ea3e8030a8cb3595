// The certificates and removals of the cluster that this node knows, each signed by the authority and kept
// where they survive a loss of power.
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
  /** The authority says that this node, or another one, does not belong to the cluster any more. */
  removed: [node: number];
}

interface RemovalRecord {
  readonly node: number;
  readonly signature: string;
}

/**
 * Only ever grows: nodes that know different things agree once they have told each other, in whatever order.
 */
export class Roster extends EventEmitter<RosterEvents> {
  private readonly members = new Map<number, Member>();
  private readonly removals = new Map<number, SignedRemoval>();
  private readonly storedPairFiles: {
    readonly members: RecordStore<Pick<Member, 'certPem'>>;
    readonly removals: RecordStore<RemovalRecord>;
  };
  private readonly authority: X509Certificate;

  /** `lib`: the directory of what survives; `authorityPem`: by whom everything is signed. */
  constructor(libDirectory: string, authorityPem: string | Buffer) {
    super();
    this.authority = new X509Certificate(authorityPem);
    this.storedPairFiles = {
      members: new RecordStore(join(libDirectory, 'members'), 'power'),
      removals: new RecordStore(join(libDirectory, 'removed'), 'power'),
    };
    for (const { node, signature } of this.storedPairFiles.removals.readAll())
      this.applyRemoval({ node, signature: Buffer.from(signature, 'base64') }, false);
    for (const { certPem } of this.storedPairFiles.members.readAll()) this.applyCertificate(certPem, false);
  }

  /** Whether a certificate is one that a roster is made of. */
  static isEntry(certPem: string, authorityPem: string | Buffer): boolean {
    return parseMemberCertificate(certPem, new X509Certificate(authorityPem)) !== undefined;
  }

  /** Those that belong to it, in order of their ids. */
  get nodes(): readonly Member[] {
    return [...this.members.values()]
      .filter(({ id }) => !this.removals.has(id))
      .sort((left, right) => left.id - right.id);
  }

  /** Those that did once. */
  get removedNodes(): readonly Member[] {
    return [...this.members.values()].filter(({ id }) => this.removals.has(id));
  }

  isRemoved(node: number): boolean {
    return this.removals.has(node);
  }

  /** The largest id that is known to have been given out, 0 for none. */
  get lastId(): number {
    return Math.max(0, ...this.members.keys(), ...this.removals.keys());
  }

  /** A node has shown its certificate. Returns whether anything was new. */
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

  /** What another node knows. Returns whether anything was new. */
  merge({ certificates, removals }: Pick<Roster__Output, 'certificates' | 'removals'>): boolean {
    const removed = removals
      .slice(0, MAX_NODE)
      .filter(({ node, signature }) => this.applyRemoval({ node, signature: Buffer.from(signature) }, true));
    const added = certificates.slice(0, MAX_NODE).filter((certPem) => this.applyCertificate(certPem, true));
    if (removed.length > 0) this.emitRemovals(removed.map(({ node }) => node));
    else if (added.length > 0) this.emit('changed');
    return removed.length > 0 || added.length > 0;
  }

  /** All that is known, for another node. */
  toMessage(): RosterMessage {
    const certificates = [...this.members.values()].map(({ certPem }) => certPem);
    return { digest: this.digest(), certificates, removals: [...this.removals.values()] };
  }

  /** The same for two nodes that know the same. */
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
    if (shouldPersist) this.storedPairFiles.members.write(member.id, { certPem });
    this.members.set(member.id, member);
    return true;
  }

  private applyRemoval(removal: SignedRemoval, shouldPersist: boolean): boolean {
    if (this.removals.has(removal.node) || !verifyRemoval(removal, this.authority)) return false;
    if (shouldPersist)
      this.storedPairFiles.removals.write(removal.node, {
        node: removal.node,
        signature: removal.signature.toString('base64'),
      });
    this.removals.set(removal.node, removal);
    return true;
  }
}
