// What the nodes are made of: machine, processor, disks, cards. Gathered when somebody asks, and kept for a while.
import { join } from 'node:path';
import * as v from 'valibot';
import type { Inventory as InventoryMessage, InventoryList } from '../../../proto';
import { execFile } from '../../platform/linux/child-process';
import { dropPrivilegesPrefix } from '../../platform/linux/unprivileged';
import type { Peers } from '../../cluster/rpc/peers';

const CACHE_TTL_MS = 600_000;
const GATHER_TIMEOUT_MS = 30_000; // a second on an idle machine
const INVENTORY_RPC_TIMEOUT_MS = 10_000; // what comes later is kept for whoever asks next

// Other programs of user nobody could have written it.
const shortText = v.pipe(v.string(), v.maxLength(200));
const nonNegativeInteger = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const boundedArray = <Item extends v.GenericSchema>(item: Item): v.GenericSchema<v.InferOutput<Item>[]> =>
  v.pipe(v.array(item), v.maxLength(100));
const inventorySchema = v.object({
  machine: shortText,
  processor: shortText,
  cpus: nonNegativeInteger,
  memoryBytes: nonNegativeInteger,
  kernel: shortText,
  distribution: shortText,
  disks: boundedArray(v.object({ name: shortText, kind: shortText, sizeBytes: nonNegativeInteger })),
  gpus: boundedArray(shortText),
  networks: boundedArray(v.object({ name: shortText, mbitPerS: nonNegativeInteger })),
  users: boundedArray(v.object({ uid: nonNegativeInteger, name: shortText })),
});

export class Inventory {
  private cached: { readonly sinceMs: number; readonly value: Promise<InventoryMessage> } | undefined;

  /** `isThere`: whether a node answers, as far as is known. */
  constructor(
    private readonly peers: Peers,
    private readonly isReachable: (node: number) => boolean,
  ) {}

  /** Of this node; rejects when it cannot be found out. */
  ofLocalNode(): Promise<InventoryMessage> {
    const nowMs = performance.now();
    if (this.cached === undefined || nowMs - this.cached.sinceMs > CACHE_TTL_MS) {
      this.cached = { sinceMs: nowMs, value: gatherInventory() };
      this.cached.value.catch(() => (this.cached = undefined));
    }
    return this.cached.value;
  }

  /** Of all nodes that are there. */
  async ofCluster(): Promise<InventoryList> {
    const { members, self } = this.peers;
    const unreachable: string[] = [];
    const nodes = await Promise.all(
      members
        .filter(({ id }) => id === self.id || this.isReachable(id))
        .map(async ({ id, name, owner }) => {
          const reply = await this.peers.call(id, 'Inventory', {}, INVENTORY_RPC_TIMEOUT_MS);
          if (!reply.ok) unreachable.push(name);
          // the users of a laptop are others, whatever their numbers
          const users = owner === undefined && reply.ok ? reply.value.users : [];
          return reply.ok ? [{ ...reply.value, node: id, users }] : [];
        }),
    );
    return { nodes: nodes.flat(), unreachable };
  }
}

async function gatherInventory(): Promise<InventoryMessage> {
  const command = [process.execPath, join(__dirname, 'inventory-main.js')];
  const [program = '', ...args] =
    process.getuid?.() === 0 ? [...dropPrivilegesPrefix(), ...command] : command;
  // whoever else is user nobody can stop it, and then only this signal ends it
  const { stdout } = await execFile(program, args, { timeout: GATHER_TIMEOUT_MS, killSignal: 'SIGKILL' });
  return v.parse(inventorySchema, JSON.parse(stdout));
}
