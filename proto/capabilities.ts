// Kerrighed's capabilities: per-process permissions such as CAN_MIGRATE, which are unrelated to Linux
// capabilities. Kerrighed is the cluster kernel whose tools krg reimplements. Defines the names, the four
// sets that every process has, and the rules for inheriting and changing the sets. capability-cgroup.ts
// defines how the sets are stored.
import { ok, refuse, type Refused, type Result } from './errors';

/**
 * The bit number of each capability. Kerrighed 3.x's capabilities keep their original numbers, which
 * administrators use in scripts. krg's own capabilities follow. Bit 14 has no meaning, but must not be
 * reused, because the sets in the checkpoints of krg 0.1 have the bit.
 */
export const CAPABILITY_BITS = {
  CHANGE_KERRIGHED_CAP: 0,
  CAN_MIGRATE: 1,
  DISTANT_FORK: 2,
  FORK_DELAY: 3,
  CHECKPOINTABLE: 4,
  USE_REMOTE_MEMORY: 5,
  USE_INTRA_CLUSTER_KERSTREAMS: 6,
  USE_INTER_CLUSTER_KERSTREAMS: 7,
  USE_WORLD_VISIBLE_KERSTREAMS: 8,
  SEE_LOCAL_PROC_STAT: 9,
  DEBUG: 10,
  SYSCALL_EXIT_HOOK: 11,
  SURVIVE: 12,
  HOLD_OUTPUT: 13,
  NO_GPU: 15,
} as const;

export type CapabilityName = keyof typeof CAPABILITY_BITS;

/** A set of capabilities as a bit mask; see CAPABILITY_BITS. */
export type CapabilityMask = number;

/**
 * The four sets of a process. The inheritable sets determine what its children start with, and never affect
 * the process itself.
 */
export interface CapabilitySets {
  readonly effective: CapabilityMask;
  readonly permitted: CapabilityMask;
  readonly inheritableEffective: CapabilityMask;
  readonly inheritablePermitted: CapabilityMask;
}

export type SetName = keyof CapabilitySets;

/** One `SET VALUE` pair of a krgcapset command line. */
export interface SetChange {
  readonly setName: SetName;
  /** `+A,B` adds and `-A` removes. `A,B` or a number (octal 010, hex 0x8, decimal 8) replaces the set. */
  readonly spec: string;
}

const NAMES = Object.keys(CAPABILITY_BITS) as readonly CapabilityName[];
const ALL: CapabilityMask = 2 ** (1 + Math.max(...Object.values(CAPABILITY_BITS))) - 1;

/**
 * The capabilities that Kerrighed 3.x supported, plus SURVIVE. Only these are checked
 * against the permitted set. HOLD_OUTPUT and NO_GPU need no check, because they affect no other user. The
 * remaining names are obsolete: they have no effect, but are stored, inherited and shown so that old scripts
 * keep working.
 */
export const SUPPORTED: CapabilityMask = maskOf([
  'CHANGE_KERRIGHED_CAP',
  'CAN_MIGRATE',
  'DISTANT_FORK',
  'CHECKPOINTABLE',
  'USE_REMOTE_MEMORY',
  'SEE_LOCAL_PROC_STAT',
  'SURVIVE',
]);

/** Returns the mask that contains the named capabilities. */
export function maskOf(names: readonly CapabilityName[]): CapabilityMask {
  return names.reduce((mask, name) => mask | (1 << CAPABILITY_BITS[name]), 0);
}

export function hasCapability(mask: CapabilityMask, name: CapabilityName): boolean {
  return (mask & (1 << CAPABILITY_BITS[name])) !== 0;
}

/** The names in a set, lowest bit first. */
export function namesIn(mask: CapabilityMask): readonly CapabilityName[] {
  return NAMES.filter((name) => hasCapability(mask, name));
}

/**
 * Returns the sets of a process whose capabilities were never changed. Only the right to change the sets is
 * in effect.
 */
export function defaultSets(): CapabilitySets {
  const effective = maskOf(['CHANGE_KERRIGHED_CAP']);
  return {
    effective,
    permitted: SUPPORTED,
    inheritableEffective: effective,
    inheritablePermitted: SUPPORTED,
  };
}

/**
 * The sets of a child at fork, as Kerrighed's `krg_cap_fork`: permitted = inheritable permitted, effective =
 * inheritable effective ∩ inheritable permitted, the inheritable sets unchanged. exec changes nothing.
 */
export function inheritAtFork(sets: CapabilitySets): CapabilitySets {
  return {
    effective: sets.inheritableEffective & sets.inheritablePermitted,
    permitted: sets.inheritablePermitted,
    inheritableEffective: sets.inheritableEffective,
    inheritablePermitted: sets.inheritablePermitted,
  };
}

/** Returns true if the process's sets may be changed at all. Kerrighed returned EPERM otherwise. */
export function mayChangeSets(sets: CapabilitySets): boolean {
  return hasCapability(sets.effective, 'CHANGE_KERRIGHED_CAP');
}

/** The sets after one change, or why Kerrighed would have refused it. See `applyChanges`. */
export function applyChange(sets: CapabilitySets, setName: SetName, spec: string): Result<CapabilitySets> {
  return applyChanges(sets, [{ setName, spec }]);
}

/**
 * Applies all changes of one command line. The changes are validated together, because removing a capability
 * from `permitted` is legal only if the same command also removes that capability from the subsets.
 */
export function applyChanges(sets: CapabilitySets, changes: readonly SetChange[]): Result<CapabilitySets> {
  if (!mayChangeSets(sets)) return refuse('capabilities-locked');
  let requested = sets;
  for (const { setName, spec } of changes) {
    const mask = parseSpec(spec, requested[setName]);
    if (!mask.ok) return mask;
    requested = { ...requested, [setName]: mask.value };
  }
  return validateSets(sets, requested) ?? ok(requested);
}

// Enforces Kerrighed's rules: the permitted set never grows, and the sets must nest (EINVAL in Kerrighed). A
// capability that is not permitted is refused, whereas Kerrighed silently dropped it. Capabilities outside
// SUPPORTED may be in any set.
function validateSets(before: CapabilitySets, requested: CapabilitySets): Refused | undefined {
  return (
    refuseGain(before.permitted, requested.permitted) ??
    refuseOutside(requested, 'effective', 'permitted') ??
    refuseOutside(requested, 'inheritablePermitted', 'permitted') ??
    refuseOutside(requested, 'inheritableEffective', 'inheritablePermitted')
  );
}

function refuseGain(before: CapabilityMask, requested: CapabilityMask): Refused | undefined {
  const gained = requested & ~before & SUPPORTED;
  if (gained === 0) return undefined;
  return refuse('capability-dropped', { capabilities: formatMask(gained) });
}

const SET_LABELS: Readonly<Record<SetName, string>> = {
  effective: 'effective',
  permitted: 'permitted',
  inheritableEffective: 'inheritable effective',
  inheritablePermitted: 'inheritable permitted',
};

function refuseOutside(sets: CapabilitySets, inner: SetName, outer: SetName): Refused | undefined {
  const outside = sets[inner] & ~sets[outer] & SUPPORTED;
  if (outside === 0) return undefined;
  return refuse('capability-sets-not-nested', {
    capabilities: formatMask(outside),
    inner: SET_LABELS[inner],
    outer: SET_LABELS[outer],
  });
}

function parseSpec(spec: string, current: CapabilityMask): Result<CapabilityMask> {
  // As in strtol, a plus before a digit is the number's sign, and does not mean "add".
  if (/^\+?\d/.test(spec)) return parseNumber(spec.replace(/^\+/, ''));
  const sign = spec[0] === '+' || spec[0] === '-' ? spec[0] : '';
  const named = parseNames(spec.slice(sign.length));
  if (!named.ok) return named;
  if (sign === '+') return ok(current | named.value);
  return ok(sign === '-' ? current & ~named.value : named.value);
}

// Accepts the same bases as strtol with base 0, which Kerrighed's krgcapset used.
function parseNumber(text: string): Result<CapabilityMask> {
  const form = /^(?:0x(?<hex>[\da-f]{1,8})|0(?<octal>[0-7]{0,10})|(?<decimal>[1-9]\d{0,9}))$/i.exec(
    text,
  )?.groups;
  if (form === undefined) {
    const written = JSON.stringify(text);
    return refuse('invalid-capability-mask', { value: written });
  }
  const { hex, octal, decimal } = form;
  const digits = hex ?? octal ?? decimal ?? '';
  const value =
    digits === '' ? 0 : Number.parseInt(digits, hex !== undefined ? 16 : octal !== undefined ? 8 : 10);
  if (value <= ALL) return ok(value);
  return refuse('capability-mask-too-large', { value: text, maximum: `0${ALL.toString(8)}` });
}

function parseNames(text: string): Result<CapabilityMask> {
  let mask = 0;
  for (const token of text.split(',')) {
    const name = capabilityNamed(token);
    if (name === undefined) {
      return refuse('unrecognized-capability', { name: token, supported: formatMask(SUPPORTED) });
    }
    mask |= maskOf([name]);
  }
  return ok(mask);
}

/**
 * Returns the capability whose full name is a prefix of `token`. Trailing characters are ignored, as in
 * Kerrighed's krgcapset.
 */
export function capabilityNamed(token: string): CapabilityName | undefined {
  return NAMES.find((name) => token.startsWith(name));
}

function formatMask(mask: CapabilityMask): string {
  return namesIn(mask).join(', ');
}
