// The MAC addresses of the cluster's machines, for Wake-on-LAN (`krgadm nodes wake`). Nodes report their
// addresses by gossip. The addresses are stored on disk, so the agent can also wake machines that were
// already off when the agent started.
import { networkInterfaces } from 'node:os';
import { replaceFileLater } from '../../platform/daemon/background-writes';
import { tryReadFile } from '../../platform/daemon/replace-file';

const MAC_BYTES = 6;

/**
 * Returns the MAC address of the interface with the given IP address, or else of the first external
 * interface. Returns an empty buffer if no such interface exists.
 */
export function localMacAddress(address: string): Buffer {
  const interfaces = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const external = interfaces.filter(({ internal, family }) => !internal && family === 'IPv4');
  const { mac = '' } = external.find((nic) => nic.address === address) ?? external[0] ?? {};
  return Buffer.from(mac.replaceAll(':', ''), 'hex');
}

/** Formats a MAC address with colons, or returns the empty string if the input is not 6 bytes long. */
export function formatMac(mac: Uint8Array): string {
  return mac.length === MAC_BYTES ? (Buffer.from(mac).toString('hex').match(/../g) ?? []).join(':') : '';
}

export class MacAddressStore {
  private readonly macByNode: Map<string, string>;

  constructor(private readonly file: string) {
    this.macByNode = new Map(Object.entries(parse(tryReadFile(file))));
  }

  get(node: number): string {
    return this.macByNode.get(String(node)) ?? '';
  }

  /** Merges the reported addresses, and rewrites the file in the background if an address has changed. */
  persist(reported: ReadonlyMap<number, string>): void {
    const changed = [...reported].filter(([node, mac]) => mac !== '' && mac !== this.get(node));
    if (changed.length === 0) return;
    for (const [node, mac] of changed) this.macByNode.set(String(node), mac);
    this.write();
  }

  /** Discards the address of a node that has left the cluster. */
  forget(node: number): void {
    if (this.macByNode.delete(String(node))) this.write();
  }

  private write(): void {
    replaceFileLater(this.file, JSON.stringify(Object.fromEntries(this.macByNode)));
  }
}

// Treats a corrupt file, such as after a power loss, as empty. The nodes will report their addresses again.
function parse(text: string | undefined): Record<string, string> {
  try {
    return JSON.parse(text ?? '{}') as Record<string, string>;
  } catch {
    return {};
  }
}
