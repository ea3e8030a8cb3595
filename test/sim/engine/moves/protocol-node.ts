// The migration protocol data of one simulated node: the in-memory state of the protocol's state machine, and
// the records on the node's disk. Used by protocol-driver.ts.
import type { Disk, ProtocolMessage } from '../../protocol/model/messages';
import type { ProtocolState } from '../../protocol/model/state';

type Writable<T> = T extends ReadonlyMap<infer Key, infer Value> ? Map<Key, Value> : never;

/** A node's persistent records. All records survive an agent crash; only `homes` survives a power loss. */
export type NodeDisk = { readonly [Store in keyof Disk]: Writable<Disk[Store]> };

export interface ProtocolNode {
  state: ProtocolState | undefined;
  dueUs: number;
  readonly disk: NodeDisk;
}

export function createProtocolNode(): ProtocolNode {
  return {
    state: undefined,
    dueUs: Infinity,
    disk: { homes: new Map(), frozen: new Map(), guests: new Map() },
  };
}

/** A request that awaits its reply. */
export interface OpenRequest {
  readonly requester: number;
  readonly to: number;
  readonly generation: number;
  readonly message: Exclude<ProtocolMessage, { kind: 'reply' }>;
}
