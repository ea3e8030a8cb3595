// Checks the Kerrighed capability names given to krgcapset. Unknown names are separated from known names,
// because krgcapset reports the unknown names and applies the rest. The module also warns about capabilities
// that have no effect in krg.
import { capabilityNamed, SUPPORTED, type CapabilityName, type SetChange } from '../../proto/capabilities';
import { formatNames } from '../../proto/capability-show';

export interface CheckedChanges {
  /**
   * The requested changes without the unknown names. A change that has no known name is dropped, so that a
   * typo never clears a capability set.
   */
  readonly changes: readonly SetChange[];
  readonly unknown: readonly string[];
}

/**
 * Splits the requested changes into valid changes and unknown capability names. Numeric values pass through
 * unchanged, and the agent validates them.
 */
export function checkNames(changes: readonly SetChange[]): CheckedChanges {
  const unknown: string[] = [];
  const valid: SetChange[] = [];
  for (const change of changes) {
    if (/^\+?\d/.test(change.spec)) {
      valid.push(change);
      continue;
    }
    const sign = /^[+-]/.exec(change.spec)?.[0] ?? '';
    const tokens = change.spec.slice(sign.length).split(',');
    const knownNames = tokens.map(capabilityNamed).filter((name) => name !== undefined);
    unknown.push(...tokens.filter((token) => capabilityNamed(token) === undefined));
    if (knownNames.length > 0) valid.push({ setName: change.setName, spec: sign + knownNames.join(',') });
  }
  return { changes: valid, unknown };
}

/** Returns the exact message that Kerrighed's krgcapset printed for an unknown capability name. */
export function unknownNameText(name: string): string {
  if (name === 'ALLOW_UNTRUSTED')
    return `${name} was removed, because krg has no untrusted nodes. Omit the name.\nA process may run on every node, workers included; exclude nodes with \`krgadm deny\`.\n`;
  return `Unrecognized capability: ${name}\nAuthorized capability names are:\n${formatNames(SUPPORTED)}`;
}

/** Capabilities that can be granted but have no effect in krg, each with an explanation. */
const WITHOUT_EFFECT: Partial<Record<CapabilityName, string>> = {
  CHECKPOINTABLE: 'checkpoint checks only the permitted set, which contains it by default',
  FORK_DELAY: 'krg does not delay forks',
  USE_REMOTE_MEMORY:
    'krg does not swap to other nodes; with CAN_MIGRATE, a process migrates when memory is low',
  USE_INTRA_CLUSTER_KERSTREAMS: 'pipes and terminals always stay connected after a migration',
  USE_INTER_CLUSTER_KERSTREAMS: 'it does not affect whether network connections can migrate',
  USE_WORLD_VISIBLE_KERSTREAMS: 'it does not affect whether network connections can migrate',
  DEBUG: 'krg has no debug mode for processes',
  SYSCALL_EXIT_HOOK: 'krg does not run in the kernel',
};

/** Returns a warning for each capability that the changes grant by name and that has no effect in krg. */
export function ineffectiveWarnings(changes: readonly SetChange[]): readonly string[] {
  const granted = new Set(
    changes
      .filter(({ spec }) => !spec.startsWith('-') && !/^\+?\d/.test(spec))
      .flatMap(({ spec }) => spec.replace(/^\+/, '').split(',').map(capabilityNamed)),
  );
  return [...granted].flatMap((name) => {
    const reason = name === undefined ? undefined : WITHOUT_EFFECT[name];
    return reason === undefined
      ? []
      : [`${name} is accepted for compatibility, but has no effect: ${reason}`];
  });
}
