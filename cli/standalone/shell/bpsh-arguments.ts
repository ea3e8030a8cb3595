// Compatibility with BProc (Beowulf Distributed Process Space): translates bpsh arguments for krgsh, and
// formats the output of bpstat. BProc's node -1, the master, is refused, because krg has no master node. This
// module does no I/O.
import type { NodeStatus__Output } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';

/** Translates `bpsh [-psnNLd] {-a | -A | NODES} COMMAND...` into krgsh arguments. */
export function bpshArguments(argv: readonly string[]): Result<readonly string[]> {
  const first = argv.findIndex((arg) => !/^-[a-zA-Z]+$/.test(arg));
  const letters = argv.slice(0, first < 0 ? argv.length : first).flatMap((arg) => [...arg.slice(1)]);
  const args = first < 0 ? [] : argv.slice(first);
  const unsupported = letters.find((letter) => !'aApsnNLd'.includes(letter));
  if (unsupported !== undefined)
    return refuse('unsupported-classic-option', {
      option: `-${unsupported}`,
      supported: '-a -A -p -s (-n -N -L -d are ignored)',
    });
  if (args[0]?.startsWith('--') === true)
    return refuse('unrecognized-option', { option: args[0], command: 'bpsh' });
  if (args[0]?.startsWith('-') === true) return refuse('no-master-node', { node: args[0] });
  const isAll = letters.some((letter) => letter === 'a' || letter === 'A');
  if (args.length < (isAll ? 1 : 2))
    return refuse('missing-command-argument', { usage: 'bpsh {-a | NODES} COMMAND...' });
  return ok([
    ...letters.filter((letter) => letter === 'p' || letter === 's').map((letter) => `-${letter}`),
    ...(isAll ? ['-a'] : []),
    ...args,
  ]);
}

/** Returns BProc's word for the state of a node: `up` or `down`. */
export function bprocStatus(state: string): string {
  return state === 'online' || state === 'suspect' ? 'up' : 'down';
}

/** Returns the bpstat table. As in BProc, nodes with the same state share a row. */
export function bpstatTable(nodes: readonly Pick<NodeStatus__Output, 'id' | 'state'>[]): string {
  const byState = new Map<string, number[]>();
  for (const { id, state } of nodes) {
    const stateName = bprocStatus(state);
    byState.set(stateName, [...(byState.get(stateName) ?? []), id]);
  }
  const row = (...cells: readonly string[]): string =>
    cells
      .map((cell, index) => cell.padEnd([31, 11, 11, 11][index] ?? 0))
      .join('')
      .trimEnd();
  const rows = [...byState].map(([stateName, ids]) =>
    row(ranges(ids), stateName, '---x--x--x', 'root', 'root'),
  );
  return [row('Node(s)', 'Status', 'Mode', 'User', 'Group'), ...rows].map((line) => `${line}\n`).join('');
}

function ranges(ids: readonly number[]): string {
  const parts: [number, number][] = [];
  for (const id of ids.toSorted((left, right) => left - right)) {
    const last = parts.at(-1);
    if (last !== undefined && last[1] === id - 1) last[1] = id;
    else parts.push([id, id]);
  }
  return parts.map(([low, high]) => (low === high ? String(low) : `${low}-${high}`)).join(',');
}
