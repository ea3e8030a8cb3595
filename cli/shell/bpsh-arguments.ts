// BProc's bpsh and bpstat in krg's terms. Pure. It refuses BProc's master, -1, which krg has none of.
import type { NodeStatus__Output } from '../../proto';
import { ok, legacyRefuse, type Result } from '../../proto/errors';

/** Arguments of krgsh for `bpsh [-nspdaAL] NODES COMMAND...`. */
export function bpshArguments(argv: readonly string[]): Result<readonly string[]> {
  const first = argv.findIndex((word) => !/^-[a-zA-Z]+$/.test(word));
  const letters = argv.slice(0, first < 0 ? argv.length : first).flatMap((word) => [...word.slice(1)]);
  const words = first < 0 ? [] : argv.slice(first);
  const odd = letters.find((letter) => !'aApsnNLd'.includes(letter));
  if (odd !== undefined)
    return legacyRefuse(
      'bad-input',
      `-${odd}: krg's bpsh knows -a -A -p -s, and -n -N -L -d, which change nothing`,
    );
  if (words[0]?.startsWith('-') === true)
    return legacyRefuse(
      'bad-input',
      `${words[0]}: krg has no master node; name nodes such as 1,3-5, or -a for all`,
    );
  const isAll = letters.some((letter) => letter === 'a' || letter === 'A');
  if (words.length < (isAll ? 1 : 2))
    return legacyRefuse('bad-input', 'wanted nodes and a command: bpsh [-a | NODES] COMMAND...');
  return ok([
    ...letters.filter((letter) => letter === 'p' || letter === 's').map((letter) => `-${letter}`),
    ...(isAll ? ['-a'] : []),
    ...words,
  ]);
}

/** The table of bpstat: nodes of one state together, as it showed them. */
export function bpstatTable(nodes: readonly Pick<NodeStatus__Output, 'id' | 'state'>[]): string {
  const words: Readonly<Record<string, string>> = {
    online: 'up',
    suspect: 'up',
    left: 'down',
    dead: 'down',
    unreachable: 'down',
  };
  const byState = new Map<string, number[]>();
  for (const { id, state } of nodes) {
    const word = words[state] ?? state;
    byState.set(word, [...(byState.get(word) ?? []), id]);
  }
  const row = (...cells: readonly string[]): string =>
    cells
      .map((cell, index) => cell.padEnd([31, 11, 11, 11][index] ?? 0))
      .join('')
      .trimEnd();
  const rows = [...byState].map(([word, ids]) => row(ranges(ids), word, '---x--x--x', 'root', 'root'));
  return [row('Node(s)', 'Status', 'Mode', 'User', 'Group'), ...rows].map((line) => `${line}\n`).join('');
}

function ranges(ids: readonly number[]): string {
  const parts: [number, number][] = [];
  for (const id of [...ids].sort((left, right) => left - right)) {
    const last = parts.at(-1);
    if (last !== undefined && last[1] === id - 1) last[1] = id;
    else parts.push([id, id]);
  }
  return parts.map(([low, high]) => (low === high ? String(low) : `${low}-${high}`)).join(',');
}
