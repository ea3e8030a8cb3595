// krglab partition and heal: which packets between nodes are lost. A cut is a matter of the cable: it outlives the
// nodes at both its ends.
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

/** What the first node sends to the second is lost from now on; unless `oneWay`, also the other way round. */
export function partitionNodes(lab: Lab, from: string, to: string, oneWay: boolean): void {
  for (const partition of partitionsBetween(lab, from, to, oneWay)) {
    writePartition(lab.name, partition);
    apply(lab, partition, dropPacketsTo);
  }
}

/** Ends the cuts between two nodes, both ways. */
export function healNodes(lab: Lab, from: string, to: string): void {
  for (const partition of partitionsBetween(lab, from, to, false)) healPartition(lab, partition);
}

/** Ends all cuts of the lab. */
export function healAll(lab: Lab): void {
  for (const partition of readPartitions(lab.name)) healPartition(lab, partition);
}

function healPartition(lab: Lab, partition: Partition): void {
  removePartition(lab.name, partition);
  apply(lab, partition, restorePacketsTo);
}

// A node that is down gets its cuts when it boots.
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
