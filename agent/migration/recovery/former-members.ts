// Ends the process trees that depend on a node that was removed from the cluster. The node's ID is reused, so
// no record may still name the ID when the next holder joins.
import { join } from 'node:path';
import type { AgentContext } from '../../context';
import { isSameHolder, tenureOf, type NamedMember } from '../../cluster/rpc/member-names';
import { RecordStore } from '../../platform/daemon/record-store';

type Dependencies = Pick<AgentContext, 'config' | 'guests' | 'log' | 'peers' | 'remoteTrees'>;

/**
 * Ends the trees of each node that is removed from now on, and of each node that was removed while no agent
 * was running. Call after the records of the trees are loaded.
 */
export function releaseFormerMembers(agent: Dependencies): void {
  const { config, guests, log, peers, remoteTrees } = agent;
  // The members that the records of trees may refer to. Like those records, this list ends with a reboot.
  const store = new RecordStore<readonly NamedMember[]>(join(config.paths.state, 'members'), 'agent');
  let known = store.readAll()[0] ?? [];
  const sync = (): void => {
    if (peers.isSelfRemoved) return;
    const members = peers.members.map((node) => ({ id: node.id, tenure: tenureOf(node) }));
    for (const { id } of known.filter((old) => !members.some((node) => isSameHolder(node, old)))) {
      remoteTrees.onNodeRemoved(id);
      guests
        .killAllOf(id, 'its home node was removed from the cluster')
        .catch((error: unknown) => log.error({ id, error: String(error) }, 'cannot end guests'));
    }
    if (JSON.stringify(members) !== JSON.stringify(known)) store.write(1, members);
    known = members;
  };
  sync();
  peers.on('changed', sync);
}
