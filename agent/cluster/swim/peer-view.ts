// Chooses the *view*, the peers to which this node keeps a gossip stream: every node in a small cluster, or a
// slowly rotating subset in a large cluster. The functions are pure; agent/cluster/gossip/gossip.ts opens and
// closes the streams.

export interface PeerViewConfig {
  /**
   * Maximum number of streams in the view, inbound and outbound together. A cluster with at most this many
   * other nodes forms a full mesh. Each stream costs memory at both ends.
   */
  readonly maxStreams: number;
  /**
   * In a cluster too large for a full mesh, this node opens streams until it has this many. The gap up to
   * `maxStreams` leaves capacity for inbound streams.
   */
  readonly targetStreams: number;
  /**
   * Interval at which one stream is replaced in a cluster too large for a full mesh, in ms. Over time,
   * rotation gives this node direct contact with every other node.
   */
  readonly rotateIntervalMs: number;
}

export const DEFAULT_PEER_VIEW: PeerViewConfig = {
  maxStreams: 32,
  targetStreams: 20,
  rotateIntervalMs: 5_000,
};

export interface PeerView {
  readonly config: PeerViewConfig;
  readonly selfId: number;
  /** Nodes to which a stream is open or being opened. */
  readonly streams: readonly number[];
  readonly rotateAtMs: number;
}

/**
 * The possible peers. Access is by position, so that the caller need not build a list of ten thousand nodes.
 */
export interface Candidates {
  readonly size: number;
  /** Returns the node ID at a position from 0 to `size - 1`. */
  idAt(position: number): number;
  /** Whether a stream to the node is useful. False for this node and for nodes known to be gone. */
  isWanted(nodeId: number): boolean;
}

/** The new view, and the node IDs whose streams the caller must first close and then open. */
export interface PeerViewStep {
  readonly view: PeerView;
  readonly close: readonly number[];
  readonly open: readonly number[];
}

/** Creates a view with no streams. */
export function createPeerView(selfId: number, config: PeerViewConfig = DEFAULT_PEER_VIEW): PeerView {
  return { config, selfId, streams: [], rotateAtMs: -Infinity };
}

/** Maximum number of positions tried per review. This bounds the work when few candidates are wanted. */
const MAX_DRAWS = 128;

/**
 * Closes streams to nodes that are no longer wanted, opens missing streams, and in a large cluster replaces
 * one stream every `rotateIntervalMs`. Call this function about once a second.
 *
 * @param now the time in ms
 * @param rng returns random numbers in [0, 1)
 */
export function reviewPeers(
  view: PeerView,
  candidates: Candidates,
  now: number,
  rng: () => number,
): PeerViewStep {
  const wanted = view.streams.filter((nodeId) => candidates.isWanted(nodeId));
  const rotates = now >= view.rotateAtMs && view.rotateAtMs !== -Infinity && !fitsFullMesh(view, candidates);
  const replaced =
    rotates && wanted.length >= view.config.targetStreams
      ? wanted[Math.floor(rng() * wanted.length)]
      : undefined;
  const retained = wanted.filter((nodeId) => nodeId !== replaced);
  const open = pickNewPeers(view, candidates, retained, replaced, rng);
  const rotateAtMs =
    now >= view.rotateAtMs ? now + view.config.rotateIntervalMs * (0.9 + 0.2 * rng()) : view.rotateAtMs;
  const close = view.streams.filter((nodeId) => !retained.includes(nodeId));
  const changes = close.length > 0 || open.length > 0;
  return {
    view: { ...view, streams: changes ? [...retained, ...open] : view.streams, rotateAtMs },
    close,
    open,
  };
}

/**
 * Decides whether to keep a stream that another node has opened. If `admitted` is false, this node has no
 * capacity and the stream stays outside the view. The caller closes such a stream once it is idle.
 */
export function admitPeer(
  view: PeerView,
  nodeId: number,
): { readonly view: PeerView; readonly admitted: boolean } {
  if (view.streams.includes(nodeId)) return { view, admitted: true };
  if (nodeId === view.selfId || view.streams.length >= view.config.maxStreams)
    return { view, admitted: false };
  return { view: { ...view, streams: [...view.streams, nodeId] }, admitted: true };
}

/** Removes a peer whose stream has ended or could not be opened. */
export function removePeer(view: PeerView, nodeId: number): PeerView {
  if (!view.streams.includes(nodeId)) return view;
  return { ...view, streams: view.streams.filter((other) => other !== nodeId) };
}

// `size` includes this node.
function fitsFullMesh({ config }: PeerView, { size }: Candidates): boolean {
  return size - 1 <= config.maxStreams;
}

function pickNewPeers(
  view: PeerView,
  candidates: Candidates,
  retained: readonly number[],
  except: number | undefined,
  rng: () => number,
): readonly number[] {
  const isFullMesh = fitsFullMesh(view, candidates);
  // A stream that is rotated out always gets a replacement, even if inbound streams already exceed the target
  // count.
  const minStreams =
    except === undefined
      ? view.config.targetStreams
      : Math.max(view.config.targetStreams, retained.length + 1);
  const missing = (isFullMesh ? view.config.maxStreams : minStreams) - retained.length;
  const open: number[] = [];
  const start = Math.floor(rng() * candidates.size);
  for (let tried = 0; tried < Math.min(candidates.size, MAX_DRAWS) && open.length < missing; tried += 1) {
    const nodeId = candidates.idAt(
      isFullMesh ? (start + tried) % candidates.size : Math.floor(rng() * candidates.size),
    );
    const isExcluded =
      nodeId === view.selfId || nodeId === except || retained.includes(nodeId) || open.includes(nodeId);
    if (!isExcluded && candidates.isWanted(nodeId)) open.push(nodeId);
  }
  return open;
}
