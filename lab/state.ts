// The persistent state of a lab (a cluster of virtual nodes on one machine), stored in files under /run: the
// plan, written once at start; one file per init process; and one file per network partition. No command has
// to read a file and write it back, so krglab needs no locks.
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
  /** The IPv4 address in the lab's private network. */
  readonly address: string;
  readonly cpus: readonly number[];
  /**
   * The number of seconds by which the node's CLOCK_MONOTONIC and CLOCK_BOOTTIME are ahead of the machine's,
   * as if the node had booted earlier.
   */
  readonly clockOffset: number;
  /**
   * The lower directory of the overlay that forms the node's own disk. Undefined means that the node uses the
   * machine's files directly.
   */
  readonly disk?: string;
  /** Directories of the machine that are bind-mounted into the node's own disk. */
  readonly shares: readonly string[];
}

/** The plan of a lab, fixed at start. */
export interface Lab {
  readonly name: string;
  /** Mount point of cgroup v2. */
  readonly cgroup2: string;
  /** Whether the nodes run krgd. Otherwise the nodes are only namespaces. */
  readonly agent: boolean;
  /**
   * Whether the nodes start without a cluster, each with a private /etc and /var/lib, ready for `krgadm init`
   * and `krgadm join`.
   */
  readonly bare: boolean;
  /** Whether the nodes boot systemd from their own disks, without this krg source tree. Implies `bare`. */
  readonly systemd: boolean;
  readonly nodes: readonly LabNode[];
  /** The maximum number of nodes for which the cluster was created. */
  readonly size: ClusterSize;
  /** The one-way delay between any two nodes, in microseconds. */
  readonly latencyUs: number;
}

/** A one-way network partition: packets from node `from` to node `to` are dropped. */
export interface Partition {
  readonly from: string;
  readonly to: string;
}

/**
 * The name of the hub, the pseudo-node whose network namespace holds the lab's bridge. The hub's state is
 * stored like a node's, and no node can have this name.
 */
export const HUB = 'hub';

/**
 * Creates the lab's state directory. Throws a `lab-already-running` refusal if a lab with that name exists.
 */
export function claimLab(name: string): void {
  try {
    mkdirSync(labFolder(name), { mode: 0o700 });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    throw new LabRefusal(refusal('lab-already-running', { name }));
  }
}

/** Stores the lab's plan and creates the directory for partitions. */
export function writeLab(lab: Lab): void {
  mkdirSync(join(labFolder(lab.name), 'cuts'));
  writeJson(join(labFolder(lab.name), 'lab.json'), lab);
}

/**
 * Returns the plan of a running lab, or undefined if the lab does not exist or its start did not write the
 * plan.
 */
export function findLab(name: string): Lab | undefined {
  return readJson<Lab>(join(labFolder(name), 'lab.json'));
}

/** Returns the plan of a running lab, or throws a `lab-not-running` refusal. */
export function openLab(name: string): Lab {
  const lab = findLab(name);
  if (lab === undefined) throw new LabRefusal(refusal('lab-not-running', { name }));
  return lab;
}

/** Returns the node with the given name or ID, or else throws a refusal. */
export function findNode(lab: Lab, text: string): LabNode {
  return unwrap(parseNode(text, lab.nodes));
}

/** Records the init process of a node or of the hub. */
export function writeInit(lab: string, node: string, init: ProcessIdentity): void {
  writeJson(join(nodeFolder(lab, node), 'init.json'), init);
}

/**
 * Returns the init process of a node or of the hub, with the PID as seen from outside. Returns undefined if
 * the init is not running.
 */
export function runningInit(lab: string, node: string): ProcessIdentity | undefined {
  const init = readJson<ProcessIdentity>(join(nodeFolder(lab, node), 'init.json'));
  return init !== undefined && isRunning(init) ? init : undefined;
}

/** Returns the init process of a node, or throws a refusal if the node is down. */
export function openInit(lab: Lab, node: LabNode): ProcessIdentity {
  const init = runningInit(lab.name, node.name);
  if (init === undefined) throw new LabRefusal(refusal('lab-node-down', { node: node.name, lab: lab.name }));
  return init;
}

/** Records a partition as an empty file named FROM-TO. */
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

/**
 * Returns the path through which the agent socket of the lab's first node is reachable from outside the node.
 */
export function socketOf(lab: Lab): string {
  const [first] = lab.nodes;
  if (first === undefined) throw new Error(`lab ${lab.name} has no nodes`);
  return `/proc/${openInit(lab, first).pid}/root/run/krg/krgd.sock`;
}
