// Maps policy names, as used by `[balance] policy` in krg.toml and by `krgadm scheduler set policy=`, to
// their implementations.
import type { PolicyName } from '../config/config';
import { BALANCE } from './balance';
import { MOSIX } from './mosix';
import type { Policy } from './policy';
import { stayReason } from './reasons';
import { ROUND_ROBIN } from './round-robin';

/**
 * The baseline for measuring the other policies. No process migrates for load, and every program starts
 * locally.
 */
const NONE: Policy = {
  name: 'none',
  chooseMigration: (view) => ({
    kind: 'stay',
    cause: 'policy-none',
    reason: stayReason('policy-none', view),
  }),
  choosePlacement: () => ({
    kind: 'home',
    reason: 'the policy is none, which launches programs on their home node',
  }),
  placesRemotely: false,
  reservesFirst: false,
  stealsWork: false,
  reactsToGossip: false,
  maxOutbound: () => Infinity,
  spacingMs: () => 0,
};

const POLICIES: Readonly<Record<PolicyName, Policy>> = {
  balance: BALANCE,
  mosix: MOSIX,
  'round-robin': ROUND_ROBIN,
  none: NONE,
};

export function getPolicy(name: PolicyName): Policy {
  return POLICIES[name];
}
