// The hardware inventory of the nodes: machine model, processor, disks, graphics and network cards. Each
// agent gathers its own node's inventory on demand, by running inventory-main.ts, and caches the result.
import { join } from 'node:path';
import * as v from 'valibot';
import type { Inventory as InventoryMessage, InventoryList } from '../../../proto';
import { execFile } from '../../platform/linux/child-process';
import { dropPrivilegesPrefix } from '../../platform/linux/unprivileged';
import { isFullNode, type MemberKind } from '../../cluster/rpc/member-names';
import type { Peers } from '../../cluster/rpc/peers';

const CACHE_TTL_MS = 600_000;
const GATHER_TIMEOUT_MS = 30_000; // takes about 1 s on an idle machine
const INVENTORY_RPC_TIMEOUT_MS = 10_000; // a late result is still cached for the next request
// Distributions leave this UID unassigned. Any other process with the child's UID could take over the child's pipes,
// and block the agent by holding a pipe's lock with splice(2). Many services run as the user nobody.
const INVENTORY_UID = '65527';

// The schemas validate the output of inventory-main.ts, which comes from the distribution's programs.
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

/** Serves the cached inventory of this node, and collects the inventories of the other nodes. */
export class Inventory {
  private cached: { readonly sinceMs: number; readonly value: Promise<InventoryMessage> } | undefined;

  /** @param isReachable whether the failure detector currently considers a node reachable */
  constructor(
    private readonly peers: Peers,
    private readonly isReachable: (node: number) => boolean,
  ) {}

  /** Returns this node's inventory. Rejects if gathering fails; failures are not cached. */
  ofLocalNode(): Promise<InventoryMessage> {
    const nowMs = performance.now();
    if (this.cached === undefined || nowMs - this.cached.sinceMs > CACHE_TTL_MS) {
      this.cached = { sinceMs: nowMs, value: gatherInventory() };
      this.cached.value.catch(() => (this.cached = undefined));
    }
    return this.cached.value;
  }

  /** Returns this node's inventory for a member. Only trusted nodes see the user accounts. */
  async shownTo(caller: MemberKind | undefined): Promise<InventoryMessage> {
    const inventory = await this.ofLocalNode();
    return caller !== undefined && isFullNode(caller) ? inventory : { ...inventory, users: [] };
  }

  /** Returns the inventories of all reachable nodes, and the names of the nodes whose call failed. */
  async ofCluster(): Promise<InventoryList> {
    const { members, self } = this.peers;
    const unreachable: string[] = [];
    const nodes = await Promise.all(
      members
        .filter(({ id }) => id === self.id || this.isReachable(id))
        .map(async ({ id, name }) => {
          const reply = await this.peers.call(id, 'Inventory', {}, INVENTORY_RPC_TIMEOUT_MS);
          if (!reply.ok) unreachable.push(name);
          return reply.ok ? [{ ...reply.value, node: id }] : [];
        }),
    );
    return { nodes: nodes.flat(), unreachable };
  }
}

async function gatherInventory(): Promise<InventoryMessage> {
  const command = [process.execPath, join(__dirname, 'inventory-main.js')];
  const [program = '', ...args] =
    process.getuid?.() === 0 ? [...dropPrivilegesPrefix(INVENTORY_UID), ...command] : command;
  // Only SIGKILL ends a stopped process.
  const { stdout } = await execFile(program, args, { timeout: GATHER_TIMEOUT_MS, killSignal: 'SIGKILL' });
  return v.parse(inventorySchema, JSON.parse(stdout));
}
