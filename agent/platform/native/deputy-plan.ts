// Builds the DeputyPlan message, which holds the parameters of a deputy: the relay that replaces a migrated
// process on its home node. native/migration/common/deputy-plan.c decodes the message from the deputy's environment.
import { encodeControl, type DeputyPlan, type PlannedChannel } from '../wire/control';
import type { ChannelPlan } from './channel';

/** Returns the relayed channels whose descriptors the deputy of the process `pid` keeps. */
export function deputyChannels(channels: readonly ChannelPlan[], pid: number): PlannedChannel[] {
  return channels
    .filter((channel) => channel.pid === pid)
    .map(({ id, kind, direction, fd, shared }) => ({ id, kind, direction, fd, isShared: shared }));
}

/** Returns the value of the environment variable KRG_DEPUTY_PLAN. Throws like `encodeControl`. */
export function encodeDeputyPlan(plan: DeputyPlan): string {
  return encodeControl('DeputyPlan', plan).toString('hex');
}
