// Parses the journal that the crash test fixture test/fixtures/journal.c writes. Each line holds a counter
// value and a node name. A missing or repeated value means that a migration lost or duplicated part of the
// execution. Does no I/O.

export interface JournalReading {
  /** The last valid counter value; 0 for an empty journal. */
  readonly lastCount: number;
  /** The nodes on which the process ran, in order, with one entry per stay. */
  readonly visitedNodes: readonly string[];
  /** A description of the first skipped value, repeated value or malformed line. */
  readonly fault?: string;
}

/**
 * Parses and validates a journal. Ignores an incomplete last line, because the fixture may still be writing.
 */
export function readJournal(text: string): JournalReading {
  const lines = text.split('\n');
  lines.pop(); // empty, or an incomplete line
  const visitedNodes: string[] = [];
  let lastCount = 0;
  for (const line of lines) {
    const [count, node] = parseEntry(line);
    if (node === undefined)
      return { lastCount, visitedNodes, fault: `after ${lastCount} comes ${JSON.stringify(line)}` };
    if (count !== lastCount + 1)
      return { lastCount, visitedNodes, fault: `after ${lastCount} comes ${count} on ${node}` };
    lastCount = count;
    if (visitedNodes.at(-1) !== node) visitedNodes.push(node);
  }
  return { lastCount, visitedNodes };
}

/** Returns the stdout expected from a fixture that counted to `lastCount` and then exited normally. */
export function expectedOutput(lastCount: number): string {
  const fifties = Array.from(
    { length: Math.floor(lastCount / 50) },
    (_unused, index) => `${(index + 1) * 50}\n`,
  );
  return `${fifties.join('')}end ${lastCount}\n`;
}

function parseEntry(line: string): [number, string | undefined] {
  const match = /^(\d+) (\S+)$/.exec(line);
  return [Number(match?.[1] ?? 0), match?.[2]];
}
