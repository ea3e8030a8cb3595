// Closed forms for the ages on a bulletin board by Amar, Barak, Drezner and Okun (Concurrency and Computation
// 21, 2009, 1907-1927), as in libgossip/gossiplib.c. n nodes; a window is the w freshest entries.

const EULER = 0.5772156649;

/** The age of the oldest entry of a window of w, in rounds. */
export function oldestInWindow(n: number, w: number): number {
  return (Math.log((w * (n - 1)) / (n - w)) * (n - 1)) / n;
}

/** How many entries are younger than `age`, up to the window's. */
export function entriesYoungerThan(n: number, age: number): number {
  const grown = Math.exp((n * age) / (n - 1));
  return (n * grown) / (n - 1 + grown);
}

/** Mean age within a window of w, in rounds. */
export function meanInWindow(n: number, w: number): number {
  const oldest = oldestInWindow(n, w);
  const grown = Math.exp((n * oldest) / (n - 1));
  return oldest - ((n - 1) / entriesYoungerThan(n, oldest)) * (Math.log(n - 1 + grown) - Math.log(n));
}

/** Mean age of a whole board, in rounds. */
export function meanAgeOfTable(n: number, w: number): number {
  return 1 / (1 - (1 - 1 / (n - 1)) ** w) + meanInWindow(n, w);
}

/** The age of the oldest entry of a whole board as expected, in rounds. */
export function oldestAgeOfTable(n: number, w: number): number {
  return -(Math.log(n) + EULER) / (w * Math.log(1 - 1 / (n - 1)));
}

/** How many entries of a board are younger than `age` rounds. */
export function youngerInTable(n: number, w: number, age: number): number {
  if (age <= oldestInWindow(n, w)) return entriesYoungerThan(n, age);
  return n * (1 - (1 - 1 / (n - 1)) ** (w * (age - meanInWindow(n, w))));
}
