// Closed forms for the ages of load reports under windowed gossip, from Amar, Barak, Drezner and Okun
// (Concurrency and Computation 21, 2009, 1907-1927), as implemented in gossimon's libgossip/gossiplib.c. The
// paper calls a node's load table a "bulletin board". `n` is the number of nodes, and the window is the `w`
// freshest entries of a table, which the node sends in each round.

const EULER = 0.5772156649;

/** The expected age of the oldest entry in a window, in rounds. */
export function oldestInWindow(n: number, w: number): number {
  return (Math.log((w * (n - 1)) / (n - w)) * (n - 1)) / n;
}

/** The expected number of entries younger than `age` rounds. Valid only for ages up to `oldestInWindow`. */
export function entriesYoungerThan(n: number, age: number): number {
  const grown = Math.exp((n * age) / (n - 1));
  return (n * grown) / (n - 1 + grown);
}

/** The mean age of the entries in a window, in rounds. */
export function meanInWindow(n: number, w: number): number {
  const oldest = oldestInWindow(n, w);
  const grown = Math.exp((n * oldest) / (n - 1));
  return oldest - ((n - 1) / entriesYoungerThan(n, oldest)) * (Math.log(n - 1 + grown) - Math.log(n));
}

/** The mean age of the entries in a whole load table, in rounds. */
export function meanAgeOfTable(n: number, w: number): number {
  return 1 / (1 - (1 - 1 / (n - 1)) ** w) + meanInWindow(n, w);
}

/** The expected age of the oldest entry in a whole load table, in rounds. */
export function oldestAgeOfTable(n: number, w: number): number {
  return -(Math.log(n) + EULER) / (w * Math.log(1 - 1 / (n - 1)));
}

/** The expected number of entries in a whole load table that are younger than `age` rounds. */
export function youngerInTable(n: number, w: number, age: number): number {
  if (age <= oldestInWindow(n, w)) return entriesYoungerThan(n, age);
  return n * (1 - (1 - 1 / (n - 1)) ** (w * (age - meanInWindow(n, w))));
}
