// Reads what test/fixtures/journal.c wrote: whether any count is missing or came twice, and where it ran.
// Pure.

export interface JournalReading {
  /** The highest count; 0 for an empty journal. */
  readonly lastCount: number;
  /** The nodes it ran on, in order, each stay once. */
  readonly visitedNodes: readonly string[];
  /** The first gap, repetition or torn line, in words. */
  readonly fault?: string;
}

/** Judges a journal. Its last line may be half written when it is read while the victim writes. */
export function readJournal(text: string): JournalReading {
  const lines = text.split('\n');
  lines.pop(); // empty, or a line that is being written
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

/** What a victim that ended by itself must have printed into its pipe, given its last count. */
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
