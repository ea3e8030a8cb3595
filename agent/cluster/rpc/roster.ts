// The roster: this node's durable copy of the cluster's member certificates, node removals, announced
// addresses, and the location of the certificate authority (CA). Every entry is signed (roster-entries.ts),
// so any peer may relay entries. See docs/design/membership.md.
import { createHash, X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { MAX_NODE } from '../../../proto/pid';
import type { Roster__Output } from '../../../proto';
import { parseMemberCertificate, signedPartOf, type Member } from './member-certificate';
import { tenureOf, type NamedMember } from './member-names';
import { RecordStore } from '../../platform/daemon/record-store';
import {
  verifyAddress,
  verifyAuthority,
  verifyRemoval,
  type SignedAddress,
  type SignedAuthority,
  type SignedRemoval,
} from './roster-entries';

interface RosterEvents {
  changed: [];
  /** The holder of a node ID, possibly this node, was removed or was replaced by a later holder. */
  removed: [node: number];
  /** A former member has tried to connect from `address`. */
  revokedPeer: [member: Member, address: string];
}

/** Any subset of a roster's entries. */
export type RosterEntries = Partial<Omit<Roster__Output, 'digest'>>;

/** The directories below the agent's persistent state that hold the roster. */
export const ROSTER_DIRECTORIES = ['members', 'removed', 'addresses', 'authority-node'] as const;

// Until a record says otherwise, the CA runs on the node that created the cluster.
const INITIAL_AUTHORITY = { node: 1, tenure: 0, term: 0, backedUpMs: 0 } as const;

// A verification takes most of a millisecond, and a hostile peer can send hundreds of invalid entries in each
// roster. An honest peer's outdated entries count too, but that peer catches up in the same exchange.
const MAX_WASTED_VERIFICATIONS = 16;

/** What became of a received entry. `wasted`: the entry was verified, and is invalid or outdated. */
type Outcome = 'stored' | 'skipped' | 'wasted';

// A map of signed entries by node ID, written through to disk.
class EntryTable<Entry extends { readonly node: number; readonly signature: Buffer }> {
  private readonly entries = new Map<number, Entry>();
  private readonly store: RecordStore<Omit<Entry, 'signature'> & { readonly signature: string }>;

  constructor(directory: string, isValid: (entry: Entry) => boolean) {
    this.store = new RecordStore(directory, 'power');
    for (const record of this.store.readAll()) {
      const entry = { ...record, signature: Buffer.from(record.signature, 'base64') } as Entry;
      if (isValid(entry)) this.entries.set(entry.node, entry);
    }
  }

  get all(): Entry[] {
    return [...this.entries.values()].sort((left, right) => left.node - right.node);
  }

  get(node: number): Entry | undefined {
    return this.entries.get(node);
  }

  set(entry: Entry): void {
    const record = { ...entry, signature: entry.signature.toString('base64') };
    this.store.write(entry.node, record);
    this.entries.set(entry.node, entry);
  }

  delete(node: number): void {
    if (!this.entries.delete(node)) return;
    this.store.remove(node);
  }
}

/**
 * Keeps only the newest entry of each kind per node ID. Rosters therefore converge after merging, in any
 * order, and their size does not depend on how many machines have ever joined.
 */
export class Roster extends EventEmitter<RosterEvents> {
  private readonly members = new Map<number, Member>();
  private readonly memberStore: RecordStore<Pick<Member, 'certPem'>>;
  private readonly removals: EntryTable<SignedRemoval>;
  private readonly addresses: EntryTable<SignedAddress>;
  private readonly authorities: EntryTable<SignedAuthority>;
  private readonly ca: X509Certificate;

  /**
   * @param libDirectory the agent's directory for persistent state
   * @param authorityPem the CA certificate
   */
  constructor(libDirectory: string, authorityPem: string | Buffer) {
    super();
    this.ca = new X509Certificate(authorityPem);
    const directory = (name: (typeof ROSTER_DIRECTORIES)[number]): string => join(libDirectory, name);
    this.memberStore = new RecordStore(directory('members'), 'power');
    for (const { certPem } of this.memberStore.readAll()) {
      const member = parseMemberCertificate(certPem, this.ca);
      if (member !== undefined) this.members.set(member.id, member);
    }
    this.removals = new EntryTable(directory('removed'), (entry) => verifyRemoval(entry, this.ca));
    this.addresses = new EntryTable(directory('addresses'), (entry) => this.isAnnouncedByNode(entry));
    this.authorities = new EntryTable(directory('authority-node'), (entry) =>
      verifyAuthority(entry, this.ca),
    );
  }

  /**
   * Returns whether the certificate is a valid roster entry: issued by the CA, and stating the node's
   * endpoint.
   */
  static isEntry(certPem: string, authorityPem: string | Buffer): boolean {
    return parseMemberCertificate(certPem, new X509Certificate(authorityPem)) !== undefined;
  }

  /** The current members with their current addresses, sorted by ID. */
  get nodes(): readonly Member[] {
    return this.holders.filter((member) => !this.isRevoked(member));
  }

  /** The removed members whose IDs have not been reused. */
  get removedNodes(): readonly Member[] {
    return this.holders.filter((member) => this.isRevoked(member));
  }

  /** The latest removal of each node ID that has ever been removed. The ID may have a new holder. */
  get latestRemovals(): readonly SignedRemoval[] {
    return this.removals.all;
  }

  /** The highest node ID known to have been assigned, or 0 for an empty roster. */
  get lastId(): number {
    return Math.max(0, ...this.members.keys(), ...this.removals.all.map(({ node }) => node));
  }

  /** The node that runs the CA, and the time of the CA's latest backup. */
  get authority(): Omit<SignedAuthority, 'signature'> {
    return this.authorityRecord ?? INITIAL_AUTHORITY;
  }

  /** Returns whether this holder of a node ID was removed, or was replaced by a later holder. */
  isRevoked(member: NamedMember): boolean {
    const tenure = tenureOf(member);
    return (
      tenure <= (this.removals.get(member.id)?.tenure ?? -1) || tenure < tenureOf(this.members.get(member.id))
    );
  }

  /** Returns whether the node ID was removed and has no new holder. */
  isRemoved(id: number): boolean {
    return this.isRevoked(this.members.get(id) ?? { id });
  }

  /** Returns whether the member is the current holder of its node ID, as far as this node knows. */
  isCurrent(member: NamedMember): boolean {
    return !this.isRevoked(member) && tenureOf(member) === tenureOf(this.members.get(member.id) ?? member);
  }

  /** Emits `revokedPeer` if the certificate, which a client at `address` has presented, is revoked. */
  reportRejected(certPem: string, address: string): void {
    const member = parseMemberCertificate(certPem, this.ca);
    if (member !== undefined && this.isRevoked(member)) this.emit('revokedPeer', member, address);
  }

  /** Returns the sequence number of the node's latest address announcement, or 0 without an announcement. */
  addressSequenceOf(id: number): number {
    return this.addresses.get(id)?.sequence ?? 0;
  }

  /** Verifies and stores a node's certificate. Returns whether the roster changed. */
  addCertificate(certPem: string): boolean {
    return this.merge({ certificates: [certPem] });
  }

  /** Verifies and stores a removal. Returns whether the roster changed. */
  remove(removal: SignedRemoval): boolean {
    return this.merge({ removals: [removal] });
  }

  /**
   * Verifies and stores entries, for example those of a peer's roster. Returns whether the roster changed.
   * Ignores the remaining entries after a few invalid or outdated ones.
   */
  merge(entries: RosterEntries): boolean {
    const before = [...this.members.values()].filter((member) => !this.isRevoked(member));
    let [isChanged, wastedCount] = [false, 0];
    for (const outcome of this.applyEach(entries)) {
      isChanged ||= outcome === 'stored';
      if (outcome === 'wasted' && ++wastedCount === MAX_WASTED_VERIFICATIONS) break;
    }
    if (!isChanged) return false;
    this.emit('changed');
    for (const member of before) if (this.isRevoked(member)) this.emit('removed', member.id);
    return true;
  }

  /** Serializes the whole roster for a peer. */
  toMessage(): Roster__Output {
    return {
      digest: this.digest(),
      // Sorted by ID, so that the first certificate on which two rosters differ is always merged.
      certificates: this.holders.map(({ certPem }) => certPem),
      removals: this.removals.all,
      addresses: this.addresses.all,
      authority: this.authorityRecord ?? null,
    };
  }

  /** Returns a SHA-256 hash that is equal for rosters with the same entries. */
  digest(): Buffer {
    const { node, term, backedUpMs } = this.authority;
    const entries = [
      this.removals.all.map((removal) => [removal.node, removal.tenure]),
      this.holders.map(({ id, keyId, validFromMs, address }) => [
        keyId,
        validFromMs,
        address,
        this.addressSequenceOf(id),
      ]),
      [node, term, backedUpMs],
    ];
    return createHash('sha256').update(JSON.stringify(entries)).digest();
  }

  private get holders(): Member[] {
    return [...this.members.values()]
      .sort((left, right) => left.id - right.id)
      .map((member) => ({ ...member, address: this.addresses.get(member.id)?.address ?? member.address }));
  }

  private get authorityRecord(): SignedAuthority | undefined {
    return this.authorities.all.sort(compareAuthorities).at(-1);
  }

  private *applyEach(entries: RosterEntries): Generator<Outcome> {
    const { certificates = [], removals = [], addresses = [], authority } = entries;
    if (authority) yield this.applyAuthority(authority);
    for (const removal of removals.slice(0, MAX_NODE)) yield this.applyRemoval(removal);
    const stored = new Set(this.members.values().map(({ certPem }) => signedPartOf(certPem)));
    for (const certPem of certificates.slice(0, MAX_NODE))
      yield stored.has(signedPartOf(certPem)) ? 'skipped' : this.applyCertificate(certPem);
    // After the certificates, which verify the announcements.
    for (const announcement of addresses.slice(0, MAX_NODE)) yield this.applyAddress(announcement);
  }

  private applyCertificate(certPem: string): Outcome {
    const member = parseMemberCertificate(certPem, this.ca);
    if (member === undefined) return 'wasted';
    const known = this.members.get(member.id);
    if (known && (tenureOf(member) - tenureOf(known) || member.validFromMs - known.validFromMs) <= 0)
      return 'wasted';
    this.memberStore.write(member.id, { certPem });
    this.members.set(member.id, member);
    this.addresses.delete(member.id); // signed with the previous certificate's key
    return 'stored';
  }

  private applyRemoval(removal: SignedRemoval): Outcome {
    if (removal.tenure <= (this.removals.get(removal.node)?.tenure ?? -1)) return 'skipped';
    if (!verifyRemoval(removal, this.ca)) return 'wasted';
    this.removals.set(removal);
    return 'stored';
  }

  private applyAddress(announcement: SignedAddress): Outcome {
    const isNewer = isNewerAddress(announcement, this.addresses.get(announcement.node));
    if (!isNewer) return 'skipped';
    if (!this.isAnnouncedByNode(announcement)) return 'wasted';
    this.addresses.set(announcement);
    return 'stored';
  }

  private isAnnouncedByNode(announcement: SignedAddress): boolean {
    const member = this.members.get(announcement.node);
    return member !== undefined && verifyAddress(announcement, member.certPem);
  }

  private applyAuthority(record: SignedAuthority): Outcome {
    const previous = this.authority;
    if (compareAuthorities(record, previous) <= 0) return 'skipped';
    if (!verifyAuthority(record, this.ca)) return 'wasted';
    this.authorities.set(record);
    if (previous.node !== record.node) this.authorities.delete(previous.node);
    return 'stored';
  }
}

// A replayed announcement loses against the stored one. Comparing the addresses makes rosters converge even
// if a node signs two addresses with one sequence number.
function isNewerAddress(announcement: SignedAddress, stored: SignedAddress | undefined): boolean {
  const { sequence = 0, address = '' } = stored ?? {};
  return (
    announcement.sequence > sequence || (announcement.sequence === sequence && announcement.address > address)
  );
}

// The later term wins. The node ID breaks a tie, so that all nodes agree on one CA.
function compareAuthorities(left: Roster['authority'], right: Roster['authority']): number {
  return left.term - right.term || left.node - right.node || left.backedUpMs - right.backedUpMs;
}
