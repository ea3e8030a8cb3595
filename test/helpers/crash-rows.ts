// The rows of the crash matrix in docs/reference/crash-matrix.md. A row names a failure event and a kind of
// migration, and has one letter per failpoint (named step of the migration) for the expected outcome:
// - S: the process continues on the source.
// - T: the process continues on the target.
// - e: the process continues on either node.
// - K: the process is killed.
// - G: the process is gone, together with its parent.
// - A dash: the event cannot occur at this failpoint.
//
// A `first` migration leaves the home node. An `onward` migration goes from one remote node to another.
//
// The crash tests run these rows, and a unit test checks that the page matches them.
import { MIGRATION_FAILPOINTS, type MigrationKind, type Role } from './crash-table';

export type KillTarget =
  | "target's criu"
  | "target's shim"
  | "source's shim"
  | "source's krg-pages"
  | "target's krg-pages"
  | 'process at home';

export interface AgentRow {
  readonly migration: MigrationKind;
  readonly role: Role;
  readonly row: string;
}
export interface PartitionRow {
  readonly migration: MigrationKind;
  readonly between: readonly [Role, Role];
  readonly row: string;
}
export interface KillRow {
  readonly migration: MigrationKind;
  readonly killTarget: KillTarget;
  readonly row: string;
}

/** An agent is killed with SIGKILL. In a first migration, the home node is also the source. */
export const AGENT_KILLED: readonly AgentRow[] = [
  { migration: 'first', role: 'home', row: 'SSSS SSSS SSS TTT TTT' },
  { migration: 'first', role: 'target', row: 'eSSS SSSS SSS TTT TTT' },
  { migration: 'onward', role: 'home', row: 'SSSS SSSS SSS TTT TTT' },
  { migration: 'onward', role: 'source', row: 'eeeS SSST TTT TTT TTT' },
  { migration: 'onward', role: 'target', row: 'eSSS SSSS SSS TTT TTT' },
];

/** A node loses power and then boots again. */
export const POWER_LOST: readonly AgentRow[] = [
  { migration: 'first', role: 'home', row: 'GGGG GGGG GGG GGG GGG' },
  { migration: 'first', role: 'target', row: 'eSSS SSSS SSS KKK KKK' },
  { migration: 'onward', role: 'home', row: 'GGGG GGGG GGG GGG GGG' },
  { migration: 'onward', role: 'source', row: 'KKKK KKKT TTT TTT TTT' },
  { migration: 'onward', role: 'target', row: 'eSSS SSSS SSS KKK KKK' },
];

/**
 * The network between two nodes is partitioned, in one or both directions, for longer than the RPC timeouts.
 * The partition then heals.
 */
export const TEMPORARY_PARTITION: readonly PartitionRow[] = [
  { migration: 'first', between: ['home', 'target'], row: 'SSSS SSSS SSS TTT TTT' },
  { migration: 'onward', between: ['home', 'source'], row: 'SSSS SSST TTT TTT TTT' },
  { migration: 'onward', between: ['source', 'target'], row: 'SSSS SSTT TTT TTT TTT' },
  { migration: 'onward', between: ['home', 'target'], row: 'SSSS SSSS SSS TTT TTT' },
];

/**
 * The network between two nodes stays partitioned until the home node and the remote node have declared each
 * other dead.
 */
export const LASTING_PARTITION: readonly PartitionRow[] = [
  { migration: 'first', between: ['home', 'target'], row: 'SSSS SSSS SSS KKK KKK' },
  { migration: 'onward', between: ['home', 'source'], row: 'KKKK KKKT TTT TTT TTT' },
  { migration: 'onward', between: ['home', 'target'], row: 'SSSS SSSS SSS KKK KKK' },
];

/**
 * A process other than an agent is killed with SIGKILL. `process at home` is whichever process has the
 * fixture's PID on the home node at that step: the running original, the frozen original, or the deputy (the
 * relay that replaces a migrated process).
 */
export const HELPER_KILLED: readonly KillRow[] = [
  { migration: 'first', killTarget: "target's criu", row: '---- ---- -SS KK- ---' },
  { migration: 'onward', killTarget: "target's criu", row: '---- ---- -SS KK- ---' },
  { migration: 'first', killTarget: "target's shim", row: '---- ---- SSS KKK KKK' },
  { migration: 'onward', killTarget: "target's shim", row: '---- ---- SSS KKK KKK' },
  { migration: 'onward', killTarget: "source's shim", row: 'KKKK TTTT TTT TTT T--' },
  { migration: 'first', killTarget: "source's krg-pages", row: '---S SSTT TTT T-- ---' },
  { migration: 'first', killTarget: "target's krg-pages", row: '-SSS STTT TTT T-- ---' },
  { migration: 'first', killTarget: 'process at home', row: 'KKKK KKKK KKK KKK KKK' },
  { migration: 'onward', killTarget: 'process at home', row: 'KKKK KKKK KKK KKK KKK' },
];

/** Returns the crash matrix as the Markdown table that docs/reference/crash-matrix.md must contain. */
export function markdownTable(): string {
  const line = (event: string, row: string): string =>
    `| ${event} | ${[...row.replaceAll(' ', '')].join(' | ')} |`;
  const agents = AGENT_KILLED.map(({ migration, role, row }) =>
    line(`${migration}: ${roleLabel(migration, role)}'s agent killed`, row),
  );
  const power = POWER_LOST.map(({ migration, role, row }) =>
    line(`${migration}: ${roleLabel(migration, role)} loses power`, row),
  );
  const healed = TEMPORARY_PARTITION.map(({ migration, between, row }) =>
    line(
      `${migration}: partition ${between.map((role) => roleLabel(migration, role)).join('-')}, healed`,
      row,
    ),
  );
  const lasting = LASTING_PARTITION.map(({ migration, between, row }) =>
    line(
      `${migration}: partition ${between.map((role) => roleLabel(migration, role)).join('-')}, lasting`,
      row,
    ),
  );
  const helpers = HELPER_KILLED.map(({ migration, killTarget, row }) =>
    line(`${migration}: ${killTarget} killed`, row),
  );
  const head = `| Event | ${MIGRATION_FAILPOINTS.map((_failpoint, index) => String(index + 1)).join(' | ')} |\n|---|${'---|'.repeat(MIGRATION_FAILPOINTS.length)}`;
  return [head, ...agents, ...power, ...healed, ...lasting, ...helpers].join('\n');
}

function roleLabel(migration: MigrationKind, role: Role): string {
  return migration === 'first' && role === 'home' ? 'home (= source)' : role;
}
