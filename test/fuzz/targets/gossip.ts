// Fuzzes a gossip stream, from the gate to the failure detector and the store of load reports. The detector
// must keep its timer valid and must answer with a bounded number of messages. A rootless agent must not
// change the load that is recorded for another node.
//
// Covers: agent/cluster/gossip/load-rows.ts agent/cluster/gossip/swim-messages.ts
// Covers: agent/cluster/gossip/future-epochs.ts agent/cluster/gossip/load-reports.ts
// Covers: agent/cluster/swim/failure-detector.ts agent/cluster/swim/member-updates.ts
// Covers: agent/cluster/swim/probe-replies.ts agent/cluster/swim/dissemination.ts agent/cluster/swim/probing.ts
// Explores: agent/cluster/rpc/rootless-filter.ts agent/cluster/swim/suspicion.ts agent/cluster/swim/rumors.ts
import assert from 'node:assert/strict';
import { dropFutureEpochs } from '../../../agent/cluster/gossip/future-epochs';
import { LoadReportStore } from '../../../agent/cluster/gossip/load-reports';
import { packRows, unpackRows } from '../../../agent/cluster/gossip/load-rows';
import { decodeSwimMessage, encodeSwimMessage } from '../../../agent/cluster/gossip/swim-messages';
import { filterLoadReports, filterMembershipMessage } from '../../../agent/cluster/rpc/rootless-filter';
import { DEFAULT_MEMBERSHIP } from '../../../agent/cluster/swim/config';
import { membershipStep } from '../../../agent/cluster/swim/failure-detector';
import type { MembershipEvent } from '../../../agent/cluster/swim/messages';
import { createMembership } from '../../../agent/cluster/swim/state';
import type { GossipMessage__Output } from '../../../proto';
import { FuzzInput, gatedMessage, FULL_NODE, ROOTLESS, type FuzzTarget } from '../input';

const SELF = { id: 1, epoch: 10 };
const MEMBERS = [1, 2, 3, 4, 5, 6];
const MAX_EFFECTS = 2000;

class Receiver {
  nowMs = 0;
  private state = createMembership(
    DEFAULT_MEMBERSHIP,
    { nodeId: SELF.id, bootEpoch: SELF.epoch, bootId: '' },
    0,
  );
  private readonly epochs = new Map<number, number>();
  private readonly loads = new LoadReportStore((id) => MEMBERS.includes(id), String);

  constructor(private readonly isNode: boolean) {
    this.step({ kind: 'known', nodeIds: MEMBERS });
    this.step({ kind: 'peers', nodeIds: MEMBERS.slice(1) });
  }

  step(event: MembershipEvent): void {
    const { state, effects, nextDueMs } = membershipStep(this.state, event, this.nowMs, () => 0.5);
    this.state = state;
    assert(Number.isFinite(nextDueMs) || event.kind !== 'tick');
    assert(effects.length <= MAX_EFFECTS);
    for (const effect of effects) {
      if (effect.kind !== 'send') assert.notEqual(effect.nodeId, SELF.id);
      else
        assert.equal(
          decodeSwimMessage(encodeSwimMessage(effect.message) as never)?.kind,
          effect.message.kind,
        );
    }
  }

  receive(received: GossipMessage__Output): void {
    const message = dropFutureEpochs(unpackRows(received, this.epochs), SELF.epoch);
    const from = FULL_NODE.id;
    for (const swim of message.swim.flatMap((packet) => decodeSwimMessage(packet) ?? []))
      this.step({
        kind: 'message',
        from,
        message: this.isNode ? swim : filterMembershipMessage(from, SELF, swim),
      });
    const { facts, window } = this.isNode ? message : filterLoadReports(from, message);
    if (window === null) return;
    const entries = this.loads.decodeUpdates(facts, window, SELF.id, this.nowMs);
    for (const entry of entries) {
      assert(this.isNode ? MEMBERS.slice(1).includes(entry.nodeId) : entry.nodeId === from);
      assert(
        Object.values(entry).every((value) => typeof value !== 'number' || (value >= 0 && value < Infinity)),
      );
    }
    packRows(this.loads.encodeUpdates(entries, new Map()), (node) => this.epochs.get(node));
  }
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, ['a'.repeat(16), 'b'.repeat(16)]);
  const sender = input.pick([FULL_NODE, ROOTLESS]);
  const receiver = new Receiver(sender === FULL_NODE);
  while (!input.isEmpty) {
    const message = gatedMessage<GossipMessage__Output>(input, 'Peer/Gossip', 'request', sender);
    if (message !== undefined) receiver.receive(message);
    receiver.nowMs += 50 * input.byte();
    receiver.step({ kind: 'tick' });
  }
};
