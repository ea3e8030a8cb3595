// Comparisons of CRIU versions. The range that krg was tested with is the field `criu` of package.json, which
// both the agent and the setup scripts (scripts/lib/criu.sh) read.

/** The CRIU versions from `min` up to, but excluding, `below`. */
export interface CriuRange {
  readonly min: string;
  readonly below: string;
}

/** Whether a version such as "4.2.1" is inside the range. */
export function isTestedCriu(version: string, { min, below }: CriuRange): boolean {
  return !isOlderVersion(version, min) && isOlderVersion(version, below);
}

/**
 * Whether CRIU `version` is older than `reference`. An older CRIU may be unable to read the images of a newer
 * CRIU, because CRIU guarantees only backward compatibility.
 */
export function isOlderVersion(version: string, reference: string): boolean {
  const numbers = (version: string): number[] =>
    version.split('.').map((part) => Number.parseInt(part, 10) || 0);
  const [versionParts, referenceParts] = [numbers(version), numbers(reference)];
  const at = [0, 1, 2].find((index) => (versionParts[index] ?? 0) !== (referenceParts[index] ?? 0));
  return at !== undefined && (versionParts[at] ?? 0) < (referenceParts[at] ?? 0);
}
