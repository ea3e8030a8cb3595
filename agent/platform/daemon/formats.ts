// The format versions of what the agent stores. A file formats.json in each of the agent's two directories states the
// version of every store below that directory. A store that the file does not name has version 1.
//
// To change a format, raise its version here, add a migration to agent/upgrade/stores.ts, and update
// docs/reference/formats.md.

/** The value of the key `format` in krg.toml. */
export const CONFIG_FORMAT = 2;

export const FORMATS_FILE = 'formats.json';

/** The stores below `paths.lib`. */
export const LIB_FORMATS = {
  roster: 2,
  identity: 1,
  authority: 1,
  tokens: 2,
  approvals: 2,
  netboot: 1,
  scheduler: 2,
  jobs: 2,
  undo: 1,
  history: 1,
  visitors: 1,
  hardware: 1,
} as const;

/** The stores below `paths.state`. The records refer to each other, and therefore share one version. */
export const STATE_FORMATS = { records: 1 } as const;

/**
 * An empty file below `paths.lib`. Exists if the node has run a release whose krg.toml had no `format` key. Such a file
 * then keeps that release's defaults, even if it is read-only or a configuration manager installs it again.
 */
export const FORMER_CONFIG_MARKER = 'had-config-format-1';
