// What this node has asked others and has no answer to yet.
import type { PlacementSpec, ResourceRequest } from './requests';

/** A reservation asked for. */
export interface PendingRequest {
  readonly id: number;
  readonly to: number;
  readonly resources: ResourceRequest;
  /**
   * `load`, `memory`, `exile` and `files`: one of our processes is to leave for that reason. `birth`: a program is
   * about to start.
   */
  readonly cause: 'load' | 'memory' | 'node-set' | 'files' | 'launch';
  /** Of a birth: the id of its `place`, and what is to be born. */
  readonly placement?: { readonly id: number; readonly spec: PlacementSpec } | undefined;
  readonly sentAtMs: number;
  /** Nodes asked before this one for the same thing. */
  readonly triedNodes: readonly number[];
  /** The sentence for the move, if the answer is yes. */
  readonly reason: string;
}

/** Work asked for by an idle node: at most one question at a time. */
export interface StealState {
  readonly pending: { readonly id: number; readonly to: number; readonly sentAtMs: number } | undefined;
  readonly nextAtMs: number;
  /** The pause after the last refusal, in ms; 0 when there was none. */
  readonly backoffMs: number;
}

/** What nobody answered in time. */
export function overdueRequests(
  requests: readonly PendingRequest[],
  now: number,
  timeoutMs: number,
): readonly PendingRequest[] {
  return requests.length === 0 ? requests : requests.filter(({ sentAtMs }) => now - sentAtMs >= timeoutMs);
}
