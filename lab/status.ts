// Formats the output of `krglab status` and `krglab start`: a table of the lab's virtual nodes, and a line
// for each network partition.
import { readText } from './files';
import { readPartitions, runningInit, type Lab, type LabNode } from './state';

const HEADINGS = ['NODE', 'ADDRESS', 'CPUS', 'PID', 'STATE', 'SEES'];

/** Returns the status text. The PID column shows each node's init process as seen from outside the node. */
export function describeLab(lab: Lab): string {
  const rows = [HEADINGS, ...lab.nodes.map((node) => rowOf(lab, node))];
  const partitions = readPartitions(lab.name).map(
    (partition) => `partition: packets from ${partition.from} to ${partition.to} are dropped`,
  );
  const latency = lab.latencyUs > 0 ? [`latency: ${lab.latencyUs / 1000} ms each way`] : [];
  return [...alignColumns(rows), ...latency, ...partitions].join('\n');
}

/** Returns the output of `krglab status --json`; see docs/reference/json.md. */
export function labJson(lab: Lab): object {
  const nodes = lab.nodes.map((node) => {
    const pid = runningInit(lab.name, node.name)?.pid ?? null;
    const { name, address, cpus } = node;
    return {
      name,
      address,
      cpus,
      pid,
      state: pid === null ? 'down' : 'up',
      sees: peersSeenBy(lab, node) ?? null,
    };
  });
  return { nodes, partitions: readPartitions(lab.name).map(({ from, to }) => ({ from, to })) };
}

/** Returns the names of the nodes that a node's agent sees, or undefined while the agent is not ready. */
export function peersSeenBy(lab: Lab, node: LabNode): string[] | undefined {
  const init = runningInit(lab.name, node.name);
  if (init === undefined) return undefined;
  return readText(`/proc/${init.pid}/root/run/krg/ready`)
    ?.split('\n')
    .filter((line) => line !== '');
}

function rowOf(lab: Lab, node: LabNode): string[] {
  const init = runningInit(lab.name, node.name);
  const sees = lab.agent || lab.bare ? (peersSeenBy(lab, node)?.join(' ') ?? 'no agent') : '-';
  const state = init === undefined ? ['-', 'down', '-'] : [String(init.pid), 'up', sees];
  return [node.name, node.address, node.cpus.join(','), ...state];
}

function alignColumns(rows: readonly string[][]): string[] {
  const widths = HEADINGS.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}
