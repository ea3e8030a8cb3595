// One node's part in hand-offs, as data: the state of its machine and what is on its disk.
import type { Disk, ProtocolMessage } from '../../protocol/model/messages';
import type { ProtocolState } from '../../protocol/model/state';

type Writable<T> = T extends ReadonlyMap<infer Key, infer Value> ? Map<Key, Value> : never;

/** What survives: everything the end of an agent, the homes' records a loss of power. */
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

/** A request that waits for its answer. */
export interface OpenRequest {
  readonly requester: number;
  readonly to: number;
  readonly generation: number;
  readonly message: Exclude<ProtocolMessage, { kind: 'reply' }>;
}
