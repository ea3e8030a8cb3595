// `krglab partition` and `krglab heal`: simulate network partitions between the virtual nodes of a lab. Like
// an unplugged cable, a partition persists when the nodes at its ends reboot.
import { refusal } from '../proto/errors';
import { restorePacketsTo, dropPacketsTo } from './namespaces';
import { LabRefusal } from './refusal';
import {
  findNode,
  readPartitions,
  removePartition,
  runningInit,
  writePartition,
  type Partition,
  type Lab,
} from './state';

/**
 * Drops all packets from node `from` to node `to` and, unless `oneWay` is set, in the opposite direction too.
 */
export function partitionNodes(lab: Lab, from: string, to: string, oneWay: boolean): void {
  for (const partition of partitionsBetween(lab, from, to, oneWay)) {
    writePartition(lab.name, partition);
    apply(lab, partition, dropPacketsTo);
  }
}

/** Ends the partition between two nodes, in both directions. */
export function healNodes(lab: Lab, from: string, to: string): void {
  for (const partition of partitionsBetween(lab, from, to, false)) healPartition(lab, partition);
}

/** Ends all partitions in the lab. */
export function healAll(lab: Lab): void {
  for (const partition of readPartitions(lab.name)) healPartition(lab, partition);
}

function healPartition(lab: Lab, partition: Partition): void {
  removePartition(lab.name, partition);
  apply(lab, partition, restorePacketsTo);
}

// Applies a change to the sending node if that node is running. A node that is down applies its partitions at
// boot.
function apply(lab: Lab, partition: Partition, change: (initPid: number, address: string) => void): void {
  const init = runningInit(lab.name, partition.from);
  if (init !== undefined) change(init.pid, findNode(lab, partition.to).address);
}

function partitionsBetween(lab: Lab, first: string, second: string, oneWay: boolean): Partition[] {
  const from = findNode(lab, first).name;
  const to = findNode(lab, second).name;
  if (from === to) throw new LabRefusal(refusal('lab-same-node', { node: from }));
  return oneWay
    ? [{ from, to }]
    : [
        { from, to },
        { from: to, to: from },
      ];
}
