// krglab status, and what start prints: a table of the nodes and a line for each cut.
import { readText } from './files';
import { readPartitions, runningInit, type Lab, type LabNode } from './state';

const HEADINGS = ['NODE', 'ADDRESS', 'CPUS', 'PID', 'STATE', 'SEES'];

/** The lab as lines for a person. PID is the node's first process as the machine sees it. */
export function describeLab(lab: Lab): string {
  const rows = [HEADINGS, ...lab.nodes.map((node) => rowOf(lab, node))];
  const partitions = readPartitions(lab.name).map(
    (partition) => `partition: packets from ${partition.from} to ${partition.to} are dropped`,
  );
  return [...alignColumns(rows), ...partitions].join('\n');
}

/** The names of the nodes a node's agent sees; undefined while it does not serve. */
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
