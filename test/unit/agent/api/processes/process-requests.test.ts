// Tests how a request for a process's capabilities finds the node that runs the process.
import { ProcessRequests } from '../../../../../agent/api/processes/process-requests';
import { refuse } from '../../../../../proto';

test.each([
  ['living', true, 'peer-timeout'],
  ['dead', false, 'pid-not-found'],
])('if a %s node does not answer (reachable: %s), refuses with %s', async (_kind, isReachable, code) => {
  const nodes = [{ id: 2, name: 'n2' }];
  const timeout = refuse('peer-timeout', { node: 'n2', from: 'n1', endpoint: 'n2:7700', seconds: 2 });
  const agent = {
    peers: {
      ...{ self: { id: 1 }, otherNodes: nodes, otherMembers: nodes },
      ...{ isTrusted: () => true, call: () => Promise.resolve(timeout) },
    },
    gossip: { failureDetector: { statusOf: () => 'suspect', isReachable: () => isReachable } },
    table: { refreshChanged: () => undefined, byPid: () => undefined },
  };
  const [listing, unused] = [{ list: () => Promise.resolve([]) }, {} as never];
  const requests = new ProcessRequests(agent as never, listing as never, unused, unused, unused);
  const reply = await requests.changeCapabilities({ pid: 65_600, changes: [], actor: null });
  expect(reply.refusal).toMatchObject({ code });
});
