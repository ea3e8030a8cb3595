// With which nodes a stream is kept: all of a small cluster, a slowly changing few of a large one. When both
// ends open one at once, that of the node with the lower id stays.

export interface PeerViewConfig {
  /** Streams at most, whoever opened them. */
  readonly maxStreams: number;
  /** Streams are opened while there are fewer than this, so that others find room for theirs. */
  readonly targetStreams: number;
  /** One stream is replaced this often, in ms, so that in time everybody is heard first hand. */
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
  /** Nodes with a stream, open or being opened. */
  readonly streams: readonly number[];
  readonly rotateAtMs: number;
}

/** The other nodes that a stream may be kept with, by position, so that ten thousand need not be listed. */
export interface Candidates {
  readonly size: number;
  /** The node at a position from 0 to `size - 1`. */
  idAt(position: number): number;
  /** Whether a stream makes sense: not for oneself, the dead and those who left. */
  isWanted(nodeId: number): boolean;
}

/** What is to be done, in this order. */
export interface PeerViewStep {
  readonly view: PeerView;
  readonly close: readonly number[];
  readonly open: readonly number[];
}

export function createPeerView(selfId: number, config: PeerViewConfig = DEFAULT_PEER_VIEW): PeerView {
  return { config, selfId, streams: [], rotateAtMs: -Infinity };
}

/** Positions tried to find one more node: a bound on work where hardly anybody is wanted. */
const MAX_DRAWS = 128;

/**
 * To be called once a second or so: drops streams to those not wanted any more, opens what is missing, and
 * replaces one every `rotateMs`. `now` is in ms; `rng` returns numbers in [0, 1).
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

/** Another node opened a stream to us; false: there is no room, and it is to be closed in order. */
export function admitPeer(
  view: PeerView,
  nodeId: number,
): { readonly view: PeerView; readonly admitted: boolean } {
  if (view.streams.includes(nodeId)) return { view, admitted: true };
  if (nodeId === view.selfId || view.streams.length >= view.config.maxStreams)
    return { view, admitted: false };
  return { view: { ...view, streams: [...view.streams, nodeId] }, admitted: true };
}

/** A stream has ended, or could not be opened. */
export function removePeer(view: PeerView, nodeId: number): PeerView {
  if (!view.streams.includes(nodeId)) return view;
  return { ...view, streams: view.streams.filter((other) => other !== nodeId) };
}

// The list of candidates holds this node, too.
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
  // Who is replaced is replaced, however many streams others have opened here.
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
