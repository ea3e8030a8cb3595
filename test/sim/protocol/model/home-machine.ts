// The home node's handlers for migration requests, in the migration protocol model (step.ts). The agent's own
// two-phase commit runs each migration (coordinator.ts). home-monitor.ts maintains the home record between
// migrations.
import { locate, planMigration } from '../../../../agent/migration/protocol/home-record';
import { coordinate } from './coordinator';
import { NEW_TREE } from './home-monitor';
import type { ProtocolReply, ProtocolRequest } from './messages';
import type { Draft } from './state';

/** Handles a `migrate` request from any node. Allows only one migration of a tree at a time. */
export function onMigrate(draft: Draft, requester: number, request: ProtocolRequest): void {
  const {
    tree: { pid },
    peer: target = 0,
  } = request;
  const tree = draft.state.homes.get(pid) ?? { ...NEW_TREE, lastContactMs: draft.awakeMs };
  if (tree.isMigrating)
    return draft.reply(requester, request, {
      ok: false,
      refusalKind: 'busy',
      reason: `${pid} is already migrating`,
    });
  const migrationId = draft.nextId();
  const firstGeneration = 1 + ((migrationId * 619) % 1000); // reproducible, and unordered like the agent's
  const plan = planMigration(draft.self, tree.record, { pid, target, migrationId }, firstGeneration);
  if (plan.source === target) return draft.reply(requester, request, { reason: 'already on the target' });
  draft.set('homes', pid, { ...tree, isMigrating: true });
  const { nodeId, config } = draft.state;
  draft.emit({
    kind: 'continue',
    run: (agent) => coordinate(agent, { nodeId, config, plan, requester, request }),
  });
}

/** Handles a `where` query: replies with the committed location, and whether a migration is in progress. */
export function onWhere(draft: Draft, requester: number, request: ProtocolRequest): void {
  const tree = draft.state.homes.get(request.tree.pid);
  draft.reply(requester, request, { answer: locate(tree?.record, tree?.isMigrating === true) });
}

/** Ends a coordinator's wait with a reply, or with a timeout if `reply` is undefined. Ignores late replies. */
export function endWait(draft: Draft, id: number, reply?: ProtocolReply): void {
  const wait = draft.state.waits.get(id);
  if (wait === undefined) return;
  draft.set('waits', id, undefined);
  draft.emit({ kind: 'continue', run: () => wait.resolve(reply) });
}
