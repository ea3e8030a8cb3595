// Fixtures for the tests of the SWIM failure detector: member updates, and a driver for a single detector.
// The fixtures have defaults, so a test specifies only the values that matter to that test.
import * as fc from 'fast-check';
import { DEFAULT_MEMBERSHIP, type MembershipConfig } from '../../../../../agent/cluster/swim/config';
import type {
  MembershipEffect,
  MembershipEvent,
  MembershipMessage,
  MemberStatus,
  MemberUpdate,
} from '../../../../../agent/cluster/swim/messages';
import { createMemberBase } from '../../../../../agent/cluster/swim/member-table';
import { membershipStep } from '../../../../../agent/cluster/swim/failure-detector';
import { createMembership, type MembershipState } from '../../../../../agent/cluster/swim/state';

/** Builds an update in which a node reports itself alive. `update` overrides individual fields. */
export const anUpdate = (nodeId: number, update: Partial<MemberUpdate> = {}): MemberUpdate => ({
  nodeId,
  status: 'alive',
  incarnation: 0,
  bootEpoch: 1,
  bootId: `boot-${nodeId}`,
  by: nodeId,
  ...update,
});

export const statuses: readonly MemberStatus[] = ['alive', 'suspect', 'dead', 'left'];

/**
 * Generates random updates about node 2. The value ranges are small, so that equal and nearly equal updates
 * occur often.
 */
export const arbitraryUpdate = fc
  .record({
    status: fc.constantFrom(...statuses),
    incarnation: fc.nat(2),
    bootEpoch: fc.nat(2),
    by: fc.integer({ min: 1, max: 3 }),
  })
  .map((update) => anUpdate(2, update));

/** Freezes a value recursively and returns the value, so that any mutation by the code under test throws. */
export function deepFreeze<T>(value: T): T {
  if (typeof value === 'object' && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    Object.values(value).forEach(deepFreeze);
  }
  return value;
}

type Sent<Kind extends MembershipMessage['kind']> = Extract<MembershipMessage, { kind: Kind }> & {
  readonly to: number;
};

/**
 * Drives the failure detector of node 1 on a manual clock. Nodes 2 to `size` start out alive, and the first
 * probe is due after 250 ms. Every state is frozen, to verify that a step never mutates its input.
 */
export class DetectorDriver {
  now = 0;
  state: MembershipState;
  effects: MembershipEffect[] = [];

  constructor(
    size: number,
    config: Partial<MembershipConfig> = {},
    private readonly rng: () => number = () => 0.5,
  ) {
    const nodeIds = Array.from({ length: size }, (_, index) => index + 1);
    const base = createMemberBase(nodeIds.map((nodeId) => anUpdate(nodeId)));
    this.state = createMembership(
      { ...DEFAULT_MEMBERSHIP, ...config },
      { nodeId: 1, bootEpoch: 1, bootId: 'boot-1' },
      0,
      base,
    );
    this.send({ kind: 'known', nodeIds });
    this.send({ kind: 'tick' });
  }

  /**
   * Advances the clock by `afterMs` and delivers one event. Returns the resulting effects, which are also
   * appended to `effects`.
   */
  send(event: MembershipEvent, afterMs = 0): readonly MembershipEffect[] {
    this.now += afterMs;
    const step = membershipStep(deepFreeze(this.state), deepFreeze(event), this.now, this.rng);
    this.state = step.state;
    this.effects.push(...step.effects);
    return step.effects;
  }

  receive(from: number, message: MembershipMessage): readonly MembershipEffect[] {
    return this.send({ kind: 'message', from, message });
  }

  /** Advances the clock by `ms`, and delivers every tick that becomes due. */
  advance(ms: number): void {
    const end = this.now + ms;
    while (this.state.dueMs <= end) this.send({ kind: 'tick' }, Math.max(0, this.state.dueMs - this.now));
    this.now = end;
  }

  /** Returns the messages of one kind that were sent since the last call of `clearEffects`. */
  sent<Kind extends MembershipMessage['kind']>(kind: Kind): Sent<Kind>[] {
    return this.effects.flatMap((effect) =>
      effect.kind === 'send' && effect.message.kind === kind
        ? [{ ...effect.message, to: effect.to } as Sent<Kind>]
        : [],
    );
  }

  changes(): Extract<MembershipEffect, { kind: 'changed' }>[] {
    return this.effects.filter((effect) => effect.kind === 'changed');
  }

  clearEffects(): void {
    this.effects = [];
  }
}
