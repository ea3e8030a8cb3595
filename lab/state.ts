// What a lab is, as its files under /run say: the plan written once at start, one file for each init, one for
// each cut. Nothing here is rewritten by two commands, so that commands need no lock.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { refusal } from '../proto/errors';
import { parseNode } from '../proto/node-list';
import type { ClusterSize } from '../proto/pid';
import { isMissing, readJson, writeJson } from './files';
import { labFolder, nodeFolder } from './layout';
import { isRunning, type ProcessIdentity } from './processes';
import { LabRefusal, unwrap } from './refusal';

export interface LabNode {
  readonly id: number;
  readonly name: string;
  /** IPv4, in the lab's own network. */
  readonly address: string;
  readonly cpus: readonly number[];
  /**
   * Seconds its CLOCK_MONOTONIC and CLOCK_BOOTTIME are ahead of the machine's, as if it had booted that much
   * earlier.
   */
  readonly clockOffset: number;
  /** The directory whose files its own disk has at first; undefined: it shares those of the machine. */
  readonly disk?: string;
  /** Directories of the machine that it uses beside its own disk. */
  readonly shares: readonly string[];
}

/** What was asked for at start; it does not change while the lab runs. */
export interface Lab {
  readonly name: string;
  /** Mount point of cgroup v2. */
  readonly cgroup2: string;
  /** Nodes run krgd; otherwise they are namespaces only. */
  readonly agent: boolean;
  /** Nodes have an /etc and a /var/lib of their own and belong to no cluster until somebody makes one. */
  readonly bare: boolean;
  /** Nodes boot the systems on their disks, and have nothing of this tree. Such a lab is bare as well. */
  readonly systemd: boolean;
  readonly nodes: readonly LabNode[];
  /** For how many nodes its cluster is made. */
  readonly size: ClusterSize;
}

/** Packets from the first node to the second are lost. */
export interface Partition {
  readonly from: string;
  readonly to: string;
}

/** The holder of the lab's network. It is kept like a node, and no node can have its name. */
export const HUB = 'hub';

/** Makes the lab's folder; refuses with `busy` when a lab of that name has one. */
export function claimLab(name: string): void {
  try {
    mkdirSync(labFolder(name), { mode: 0o700 });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    throw new LabRefusal(refusal('lab-already-running', { name }));
  }
}

export function writeLab(lab: Lab): void {
  mkdirSync(join(labFolder(lab.name), 'cuts'));
  writeJson(join(labFolder(lab.name), 'lab.json'), lab);
}

/** The plan of a running lab; undefined when there is none or its start did not get that far. */
export function findLab(name: string): Lab | undefined {
  return readJson<Lab>(join(labFolder(name), 'lab.json'));
}

/** Like `findLab`, refusing with `not-found`. */
export function openLab(name: string): Lab {
  const lab = findLab(name);
  if (lab === undefined) throw new LabRefusal(refusal('lab-not-running', { name }));
  return lab;
}

/** The node a user means by a name or an id; refuses with `not-found` or `bad-input`. */
export function findNode(lab: Lab, text: string): LabNode {
  return unwrap(parseNode(text, lab.nodes));
}

export function writeInit(lab: string, node: string, init: ProcessIdentity): void {
  writeJson(join(nodeFolder(lab, node), 'init.json'), init);
}

/** The first process of a node (or of the hub) as the machine sees it, when it runs. */
export function runningInit(lab: string, node: string): ProcessIdentity | undefined {
  const init = readJson<ProcessIdentity>(join(nodeFolder(lab, node), 'init.json'));
  return init !== undefined && isRunning(init) ? init : undefined;
}

/** Like `runningInit`; refuses when the node is down. */
export function openInit(lab: Lab, node: LabNode): ProcessIdentity {
  const init = runningInit(lab.name, node.name);
  if (init === undefined) throw new LabRefusal(refusal('lab-node-down', { node: node.name, lab: lab.name }));
  return init;
}

export function writePartition(lab: string, partition: Partition): void {
  writeFileSync(partitionFile(lab, partition), '');
}

export function removePartition(lab: string, partition: Partition): void {
  rmSync(partitionFile(lab, partition), { force: true });
}

export function readPartitions(lab: string): Partition[] {
  return list(join(labFolder(lab), 'cuts')).map((file) => {
    const [from = '', to = ''] = file.split('-');
    return { from, to };
  });
}

function partitionFile(lab: string, partition: Partition): string {
  return join(labFolder(lab), 'cuts', `${partition.from}-${partition.to}`);
}

function list(folder: string): string[] {
  try {
    return readdirSync(folder).sort();
  } catch (error) {
    if (isMissing(error)) return []; // the lab is being stopped
    throw error;
  }
}

/** The socket of the agent of a lab's first node, as it is reached from outside. */
export function socketOf(lab: Lab): string {
  const [first] = lab.nodes;
  if (first === undefined) throw new Error(`lab ${lab.name} has no nodes`);
  return `/proc/${openInit(lab, first).pid}/root/run/krg/krgd.sock`;
}
