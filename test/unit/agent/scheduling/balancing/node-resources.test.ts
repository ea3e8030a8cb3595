// Tests which gossiped labels and GPUs an agent trusts, and that the next agent remembers those.
import { ClusterLoad } from '../../../../../agent/scheduling/balancing/cluster-load';
import { scratchDirectory } from '../../../../helpers/scratch';

const ROOTLESS = 3;
const directory = scratchDirectory();
afterAll(() => directory.remove());

function startAgent(): ClusterLoad {
  const peers = {
    self: { id: 1, address: '127.0.0.1' },
    members: [{ id: 1 }, { id: 2 }, { id: ROOTLESS }],
    nodes: [{ id: 1 }, { id: 2 }],
    isRootless: (id: number) => id === ROOTLESS,
    on: () => undefined,
  };
  return new ClusterLoad({ config: { paths: { lib: directory.path } }, peers } as never);
}

test("ignores a rootless agent's claims, and remembers the others across a restart", () => {
  const first = startAgent();
  const facts = [2, ROOTLESS].map((node) => ({ node, epoch: 1, version: 1, labels: ['big'], gpus: 4 }));
  first.decodeUpdates(facts as never, { reports: [] }, 0);
  for (const load of [first, startAgent()]) {
    expect(load.resourcesOf(2)).toEqual({ labels: ['big'], gpus: 4, gpusInUse: 0 });
    expect(load.resourcesOf(ROOTLESS)).toEqual({ labels: [], gpus: 0, gpusInUse: 0 });
  }
});
