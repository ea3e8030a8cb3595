// Tests the choice of peers to which a node keeps gossip streams: all nodes in a small cluster, and a
// bounded, slowly rotating subset in a large cluster. The chosen peers are the node's "view".
import {
  admitPeer,
  createPeerView,
  DEFAULT_PEER_VIEW,
  removePeer,
  reviewPeers,
  type Candidates,
  type PeerView,
} from '../../../../../agent/cluster/swim/peer-view';
import { mulberry32 } from '../../../../helpers/random';

const nodes = (size: number, isWanted = (_: number): boolean => true): Candidates => ({
  size,
  idAt: (position) => position + 1,
  isWanted: (nodeId) => nodeId !== 1 && isWanted(nodeId),
});
const rng = mulberry32(3);

function settled(candidates: Candidates, view: PeerView = createPeerView(1)): PeerView {
  let next = view;
  for (let second = 0; second < 20; second += 1)
    next = reviewPeers(next, candidates, second * 1_000, rng).view;
  return next;
}

test('keeps a permanent stream to every peer in clusters of up to 33 nodes', () => {
  for (const size of [2, 3, 33]) {
    const view = settled(nodes(size));
    expect([...view.streams].sort((left, right) => left - right)).toEqual(
      Array.from({ length: size - 1 }, (_, index) => index + 2),
    );
    expect(reviewPeers(view, nodes(size), 1e6, rng)).toMatchObject({ close: [], open: [] });
  }
});

test('opens targetStreams streams in a large cluster, and admits incoming streams up to maxStreams', () => {
  let view = settled(nodes(1_000));
  expect(view.streams).toHaveLength(DEFAULT_PEER_VIEW.targetStreams);
  for (let id = 2_000; id < 2_100; id += 1) view = admitPeer(view, id).view;
  expect(view.streams).toHaveLength(DEFAULT_PEER_VIEW.maxStreams);
  expect(admitPeer(view, 3_000).admitted).toBe(false);
  expect(admitPeer(view, 2_000)).toEqual({ view, admitted: true });
});

test('replaces one stream every five seconds and keeps the count constant', () => {
  let view = settled(nodes(1_000));
  let replaced = 0;
  for (let second = 20; second < 120; second += 1) {
    const step = reviewPeers(view, nodes(1_000), second * 1_000, rng);
    expect(step.close.length).toBe(step.open.length);
    expect(step.open).not.toContain(step.close[0]);
    replaced += step.close.length;
    view = step.view;
    expect(new Set(view.streams).size).toBe(DEFAULT_PEER_VIEW.targetStreams);
  }
  expect(replaced).toBeGreaterThanOrEqual(15);
  expect(replaced).toBeLessThanOrEqual(22);
});

test('stays within maxStreams while a full view rotates', () => {
  let view = settled(nodes(1_000));
  for (let id = 2_000; id < 2_100; id += 1) view = admitPeer(view, id).view;
  const many = { ...nodes(3_000), isWanted: () => true };
  for (let second = 20; second < 60; second += 1) view = reviewPeers(view, many, second * 1_000, rng).view;
  expect(view.streams).toHaveLength(DEFAULT_PEER_VIEW.maxStreams);
});

test('closes streams to dead nodes and replaces streams that have ended', () => {
  const view = settled(nodes(100));
  const [first, second] = view.streams;
  const step = reviewPeers(
    removePeer(view, second ?? 0),
    nodes(100, (nodeId) => nodeId !== first),
    20_500,
    rng,
  );
  expect(step.close).toContain(first);
  expect(step.view.streams).toHaveLength(DEFAULT_PEER_VIEW.targetStreams);
  expect(step.view.streams).not.toContain(first);
});

test('bounds the search when no candidate is eligible', () => {
  let calls = 0;
  const few = nodes(100_000, () => {
    calls += 1;
    return false;
  });
  expect(reviewPeers(createPeerView(1), few, 0, rng).open).toEqual([]);
  expect(calls).toBeLessThanOrEqual(128);
});
