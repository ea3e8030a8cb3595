// By which network card each machine of the cluster can be switched on (krgadm nodes wake): known also of those that were
// off already when this agent began.
import { networkInterfaces } from 'node:os';
import { tryReadFile, replaceFile } from '../../platform/daemon/replace-file';

const MAC_BYTES = 6;

/** Of this machine's card with that address, or of its first; empty: it has none. */
export function localMacAddress(address: string): Buffer {
  const interfaces = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const external = interfaces.filter(({ internal, family }) => !internal && family === 'IPv4');
  const { mac = '' } = external.find((nic) => nic.address === address) ?? external[0] ?? {};
  return Buffer.from(mac.replaceAll(':', ''), 'hex');
}

/** As people write it; empty: it is none. */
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

  /** Written down when something is new. */
  persist(reported: ReadonlyMap<number, string>): void {
    const changed = [...reported].filter(([node, mac]) => mac !== '' && mac !== this.get(node));
    if (changed.length === 0) return;
    for (const [node, mac] of changed) this.macByNode.set(String(node), mac);
    replaceFile(this.file, JSON.stringify(Object.fromEntries(this.macByNode)), { sync: true });
  }
}

// A loss of power may have left half of it; the nodes tell it again.
function parse(text: string | undefined): Record<string, string> {
  try {
    return JSON.parse(text ?? '{}') as Record<string, string>;
  } catch {
    return {};
  }
}
