// The result of a migration. A migration only reads, and returns the edits that it needs, so that `krgd --check` can
// report an upgrade without performing it.

/** The new contents of a file. Undefined `text` removes the file or directory. */
export interface Edit {
  readonly file: string;
  readonly text: string | undefined;
}

export interface Plan {
  /** In the order in which to apply them. After a crash between two edits, the migration must yield the rest. */
  readonly edits: readonly Edit[];
  /** For the administrator: one imperative phrase for each change that matters. */
  readonly changes: readonly string[];
}
