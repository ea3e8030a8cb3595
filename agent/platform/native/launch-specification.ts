// Splits the launch specification of a remote exec, which arrives from the home node, for the shim. Root
// applies the few entries that need privileges, so this module checks their syntax strictly. The launched
// process parses all other entries after it has switched to the user's credentials (native/shim/launch.c).

const NUMBER = String.raw`\d{1,20}`;
const SIGNED = String.raw`-?\d{1,10}`;

function fields(pattern: string, count: number): RegExp {
  return new RegExp(`^${Array.from({ length: count }, () => pattern).join(':')}$`);
}

const PRIVILEGED_SYNTAX: ReadonlyMap<string, RegExp> = new Map([
  ['users', fields(NUMBER, 3)],
  ['groups', fields(NUMBER, 3)],
  ['group', fields(NUMBER, 1)],
  ['capabilities', fields('[0-9a-f]{1,16}', 5)],
  ['secure', fields(SIGNED, 2)],
  ['filter', /^[01]$/],
  ['limit', fields(NUMBER, 3)],
  ['nice', fields(SIGNED, 1)],
  ['schedule', fields(SIGNED, 2)],
  ['oom', fields(SIGNED, 1)],
  ['leads', /^(none|group|session|terminal)$/],
  ['background', /^1$/],
]);

export interface SplitLaunchSpecification {
  /** The `key=value` entries that root applies. Each value is a keyword or a fixed count of numbers. */
  readonly privileged: readonly string[];
  /** All other entries, each terminated by NUL. */
  readonly unprivileged: Buffer;
}

/**
 * Splits a list of NUL-terminated `key=value` entries, and keeps the order within each part.
 *
 * @throws if an entry that root applies is malformed
 */
export function splitLaunchSpecification(specification: Buffer): SplitLaunchSpecification {
  const privileged: string[] = [];
  const unprivileged: string[] = [];
  for (const entry of specification.toString('latin1').split('\0').slice(0, -1)) {
    const [key = ''] = entry.split('=', 1);
    const syntax = PRIVILEGED_SYNTAX.get(key);
    if (syntax === undefined) unprivileged.push(`${entry}\0`);
    else if (syntax.test(entry.slice(key.length + 1))) privileged.push(entry);
    else throw new Error(`the launch specification is invalid: the value of ${key}= is malformed`);
  }
  return { privileged, unprivileged: Buffer.from(unprivileged.join(''), 'latin1') };
}
