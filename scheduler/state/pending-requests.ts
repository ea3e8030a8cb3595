// The reservation and work-stealing requests that this node's scheduler has sent to other nodes and that have
// no reply yet.
import type { PlacementSpec, ResourceRequest } from './requests';

/** A reservation request that awaits a reply. */
export interface PendingRequest {
  readonly id: number;
  readonly to: number;
  readonly resources: ResourceRequest;
  /**
   * The rule that made the request. `load`, `memory`, `node-set` and `files` migrate a process away from this
   * node; `files` sends a guest home because the guest mostly waits for its home's files. `launch` places a
   * new program.
   */
  readonly cause: 'load' | 'memory' | 'node-set' | 'files' | 'launch';
  /**
   * For a launch, the ID of the `place` event (events.ts) that asked for a node, and the program to start.
   * `isRejected` is set once a node has refused the program for another reason than the node's load.
   */
  readonly placement?:
    { readonly id: number; readonly spec: PlacementSpec; readonly isRejected?: true } | undefined;
  readonly sentAtMs: number;
  /** Nodes that were already tried for the same migration or launch. */
  readonly triedNodes: readonly number[];
  /** The human-readable reason to attach to the decision if the request is granted. */
  readonly reason: string;
}

/** The work-stealing state of an idle node. At most one request is pending at a time. */
export interface StealState {
  readonly pending: { readonly id: number; readonly to: number; readonly sentAtMs: number } | undefined;
  readonly nextAtMs: number;
  /** The current delay after a refusal, or 0 if the last request was not refused. */
  readonly backoffMs: number;
}

/** Returns the requests that have had no reply for `timeoutMs`. */
export function overdueRequests(
  requests: readonly PendingRequest[],
  now: number,
  timeoutMs: number,
): readonly PendingRequest[] {
  return requests.length === 0 ? requests : requests.filter(({ sentAtMs }) => now - sentAtMs >= timeoutMs);
}
