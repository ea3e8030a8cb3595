// Follows the address of this machine, and announces each change to the cluster. The announcement is a roster
// entry that the node signs with its own key, so the certificate authority need not be up. Also serves
// `krgadm address`.
import { join } from 'node:path';
import type { AddressReply, AddressRequest__Output } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import { RecordStore } from '../../platform/daemon/record-store';
import { readLocalAddresses } from '../../platform/linux/local-addresses';
import { isMemberAddress } from '../rpc/member-certificate';
import { resolveAddress } from '../rpc/numeric-address';
import { toRefusalMessage } from '../rpc/peer-client';
import { signAddress } from '../rpc/roster-entries';
import { chooseAddress, routableAddresses, type AddressState } from './address-choice';
import type { ClusterContext } from './cluster-context';
import type { RosterExchange } from './roster-exchange';

type Dependencies = Pick<ClusterContext, 'config' | 'identity' | 'journal' | 'peers' | 'roster'>;

interface AddressRecord extends AddressState {
  /** The value of `node.address` when the record was written. Editing that key discards the record. */
  readonly configured: string;
}

export class OwnAddress {
  private readonly store: RecordStore<AddressRecord> | undefined;
  private record: AddressRecord;

  constructor(
    private readonly agent: Dependencies,
    private readonly exchange: RosterExchange,
  ) {
    const { address } = agent.config.node;
    this.store = agent.roster && new RecordStore(join(agent.config.paths.lib, 'own-address'), 'power');
    const stored = this.store?.readAll().find(({ configured }) => configured === address);
    this.record = stored ?? { configured: address, preferred: address, address, interface: '', netmask: '' };
  }

  /**
   * Switches to another address if necessary, and announces the address if the roster states another one.
   * Called periodically, and before the agent opens its port. Does nothing with static membership.
   */
  check(): void {
    const { peers, journal, roster } = this.agent;
    const local = roster && readLocalAddresses();
    if (local === undefined || peers.isSelfRemoved) return;
    const chosen = chooseAddress(this.record, local);
    if (chosen !== undefined) this.save({ ...this.record, ...chosen });
    if (this.record.address !== peers.self.address) peers.setOwnAddress(this.record.address);
    if (chosen === undefined && peers.isDialable(peers.self.id))
      journal.add(
        'error',
        `${peers.self.name} no longer has the address ${peers.self.address}, and has no unambiguous replacement. Run \`krgadm address\` on that node`,
      );
    peers.setDialable(peers.self.id, chosen !== undefined);
    if (chosen !== undefined) this.announce(chosen.address);
  }

  /** Executes a `krgadm address` action, and reports the resulting state. */
  async handle({ action, address }: AddressRequest__Output): Promise<AddressReply> {
    const problem = action === '' ? undefined : await this.execute(action, address);
    if (problem !== undefined) return { refusal: toRefusalMessage(problem) };
    this.check();
    const { peers } = this.agent;
    return {
      address: peers.self.address,
      isAssigned: peers.isDialable(peers.self.id),
      candidates: this.localAddresses().filter((candidate) => candidate !== peers.self.address),
      unreachable: action === '' ? this.exchange.unreachableNames() : await this.exchange.syncWithAll(),
    };
  }

  private async execute(action: string, address: string): Promise<Refusal | undefined> {
    if (this.agent.roster === undefined) return refusal('address-static-membership');
    if (action === 'set') return this.prefer(address);
    const [, host = '', port = this.agent.peers.self.port] = /^([^:]*)(?::(\d{1,5}))?$/.exec(address) ?? [];
    if (!isMemberAddress(host) || Number(port) < 1 || Number(port) > 65_535)
      return refusal('invalid-member-endpoint', { address: JSON.stringify(address.slice(0, 64)) });
    const endpoint = `${host}:${port}`;
    return (await this.exchange.syncWithEndpoint(endpoint))
      ? undefined
      : refusal('no-member-at-address', { endpoint });
  }

  private async prefer(address: string): Promise<Refusal | undefined> {
    const text = JSON.stringify(address.slice(0, 64));
    if (!isMemberAddress(address)) return refusal('invalid-member-endpoint', { address: text });
    const numeric = await resolveAddress(address).catch(() => '');
    const local = this.localAddresses();
    const isLoopbackCluster = this.agent.peers.self.address.startsWith('127.');
    if (!local.includes(numeric) && !(isLoopbackCluster && numeric.startsWith('127.')))
      return refusal('address-not-local', { address, local: local.join(', ') || 'none' });
    this.save({ ...this.record, preferred: address });
    this.check();
    return undefined;
  }

  private localAddresses(): string[] {
    return routableAddresses(readLocalAddresses() ?? []).map(({ address }) => address);
  }

  private save(record: AddressRecord): void {
    if (JSON.stringify(record) !== JSON.stringify(this.record)) this.store?.write(1, record);
    this.record = record;
  }

  // Comparing with the roster also repairs an announcement that a certificate renewal has invalidated, and
  // overrides a later announcement from before this node's disk was restored from a backup.
  private announce(address: string): void {
    const { identity, peers, roster } = this.agent;
    const { id: node, port } = peers.self;
    const previous = roster?.nodes.find(({ id }) => id === node)?.address;
    if (roster === undefined || previous === undefined || previous === address) return;
    const sequence = Math.max(Date.now(), roster.addressSequenceOf(node) + 1);
    const entry = signAddress({ node, sequence, address }, identity.certificate, identity.key.toString());
    if (roster.merge({ addresses: [entry] })) this.exchange.spreadOwnAddress(`${previous}:${port}`);
  }
}
