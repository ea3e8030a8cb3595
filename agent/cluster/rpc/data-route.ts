// The route of a data connection, which a C helper (krg-pages, krg-homefs or krg-netproxy) makes to another
// node's port without passing through either agent. See docs/design/transport.md.
import { encodeControl, type NodeAddress } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { ClusterNode } from './member-names';
import { resolveAddress } from './numeric-address';
import type { Peers } from './peers';

/** The two ends of a data connection. `from` dials. */
export interface DataRoute {
  readonly from: Pick<ClusterNode, 'name'>;
  readonly to: Pick<ClusterNode, 'id' | 'name' | 'address' | 'port'>;
}

/** Returns the address at which a helper dials the node. Rejects if the address cannot be resolved. */
export async function dialAddress({ address, port }: DataRoute['to']): Promise<NodeAddress> {
  return { host: await resolveAddress(address), port };
}

/** Keeps running helpers informed of the address of the node that each helper dials. */
export class DialingHelpers {
  private readonly nodeByLink = new Map<NativeLink, number>();

  constructor(private readonly peers: Pick<Peers, 'nodes' | 'on'>) {
    peers.on('changed', () => this.nodeByLink.forEach((node, link) => this.sendAddress(link, node)));
  }

  /**
   * Sends the node's address now, because the address may have changed while no agent was running, and after
   * every change until the link closes. The helper must already have its configuration.
   */
  add(link: NativeLink, node: number): void {
    if (link.closed) return;
    this.nodeByLink.set(link, node);
    link.once('close', () => this.nodeByLink.delete(link));
    this.sendAddress(link, node);
  }

  private sendAddress(link: NativeLink, id: number): void {
    const node = this.peers.nodes.find((candidate) => candidate.id === id);
    if (node === undefined) return;
    dialAddress(node)
      .then((address) => link.send(FRAME.redirect, encodeControl('NodeAddress', address)))
      .catch(() => undefined); // the helper keeps the last address that could be resolved
  }
}

/** The end of every message of `describeDialFailure`. */
export const DIAL_ADVICE = '. Check the firewall, or run `krgadm doctor`';

/**
 * Describes a data connection that could not be made.
 *
 * @param service what the connection leads to, such as "the file server"
 * @param cause the last error that the dialing helper reported
 */
export function describeDialFailure({ from, to }: DataRoute, service: string, cause: string): string {
  const host = to.address.includes(':') ? `[${to.address}]` : to.address;
  return `${from.name} cannot connect to ${service} on ${to.name} (${host}:${to.port}): ${cause}${DIAL_ADVICE}`;
}
