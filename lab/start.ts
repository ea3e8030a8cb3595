// `krglab start` and `krglab boot`: plan a lab (a cluster of virtual nodes on one machine) and bring up its
// network, nodes and agents in order. A failed or interrupted start is rolled back completely.
import { existsSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { refusal } from '../proto/errors';
import { CLUSTER_SIZES, MAX_NODE, type ClusterSize } from '../proto/pid';
import { awaitAgents, requireAgent, writeAgentFiles, type AgentSettings } from './agents';
import { cleanUpAndThrow } from './cleanup';
import { treeFile } from './layout';
import { cgroup2Mount, expandCpus, missingPrerequisite, usableCpus } from './machine';
import { bootHub, bootNode, killNode } from './node';
import { LabRefusal } from './refusal';
import { claimLab, runningInit, writeLab, type Lab, type LabNode } from './state';
import { stopLab } from './stop';

/**
 * Nodes boot in batches of this size. Agents that are starting have CPU priority over the processes that boot
 * further nodes, so without batches the last nodes would time out.
 */
const MAX_CONCURRENT_BOOTS = 8;

export interface StartOptions extends AgentSettings {
  readonly nodes: number;
  /**
   * The maximum number of nodes for which the cluster is created. Undefined means the smallest size that fits
   * `nodes`.
   */
  readonly size?: ClusterSize | undefined;
  /** A CPU list such as `0,2-3`. Undefined means all CPUs that this process may use. */
  readonly cpus: string | undefined;
  readonly agent: boolean;
  readonly bare: boolean;
  /** Whether each node boots systemd from its root file system in `roots`. */
  readonly systemd: boolean;
  /** Whether each node has a private overlay on the machine's root file system. */
  readonly ownDisks: boolean;
  /** Alternative root file systems for nodes, such as `n2=/srv/debian`. */
  readonly roots: readonly string[];
  /** Directories of the machine that are bind-mounted into nodes, such as `n1=/srv/data`. */
  readonly shares: readonly string[];
  /**
   * Clock offsets in seconds: either one number, by which each node is ahead of the previous node, or a
   * comma-separated list with one offset per node.
   */
  readonly clockOffset: string;
  /** The one-way delay between any two nodes, in microseconds. */
  readonly latencyUs: number;
}

/**
 * Starts a lab, and resolves when every agent is up and sees all the others. On failure, the lab is removed
 * completely.
 */
export async function startLab(name: string, options: StartOptions, signal: AbortSignal): Promise<Lab> {
  const missing = missingPrerequisite('machine');
  if (missing !== undefined) throw new LabRefusal(refusal('lab-prerequisite-missing', { missing }));
  const lab = planLab(name, options);
  requireNative();
  if (lab.agent) requireAgent();
  claimLab(name);
  try {
    writeLab(lab);
    await bringUp(lab, options, signal);
    return lab;
  } catch (error) {
    return cleanUpAndThrow(error, () => rollBack(name));
  }
}

/** Boots a node that is down. As after a power loss, the node's earlier processes are gone. */
export async function restartNode(lab: Lab, node: LabNode, signal: AbortSignal): Promise<void> {
  if (runningInit(lab.name, node.name) !== undefined)
    throw new LabRefusal(refusal('lab-node-already-running', { node: node.name }));
  await killNode(lab, node); // a node that powered itself off has left its cgroup behind
  try {
    await bootNode(lab, node, signal);
    if (lab.agent) await awaitAgents(lab, signal);
  } catch (error) {
    await cleanUpAndThrow(error, () => killNode(lab, node));
  }
}

async function bringUp(lab: Lab, options: StartOptions, signal: AbortSignal): Promise<void> {
  const files = lab.agent ? [writeAgentFiles(lab, options, new Date())] : [];
  await awaitAll([bootHub(lab, signal), ...files]);
  for (let first = 0; first < lab.nodes.length; first += MAX_CONCURRENT_BOOTS) {
    const nodes = lab.nodes.slice(first, first + MAX_CONCURRENT_BOOTS);
    await awaitAll(nodes.map((node) => bootNode(lab, node, signal)));
    if (lab.agent) await awaitAgents(lab, signal);
  }
}

// Removes a partly started lab. The lab may already be gone, because a concurrent `krglab stop` may have
// caused the failure.
async function rollBack(name: string): Promise<void> {
  try {
    await stopLab(name);
  } catch (error) {
    if (!(error instanceof LabRefusal) || error.refusal.kind !== 'not-found') throw error;
  }
}

// Waits for all promises to settle before throwing the first error, so that the rollback never races with a
// step that is still running.
async function awaitAll(parts: readonly Promise<void>[]): Promise<void> {
  for (const part of await Promise.allSettled(parts)) if (part.status === 'rejected') throw part.reason;
}

function planLab(name: string, options: StartOptions): Lab {
  const maxNodes = options.size ?? MAX_NODE;
  if (!Number.isInteger(options.nodes) || options.nodes < 1 || options.nodes > maxNodes) {
    throw new LabRefusal(refusal('lab-invalid-node-count', { nodes: options.nodes, max: maxNodes }));
  }
  const cpus = chooseCpus(options.cpus);
  const offsets = clockOffsets(options.clockOffset, options.nodes);
  const roots = new Map(options.roots.map((text) => parseDirectory('--root', text, options.nodes)));
  const shares = options.shares.map((text) => parseDirectory('--share', text, options.nodes));
  const nodes = Array.from({ length: options.nodes }, (_, index): LabNode => ({
    id: index + 1,
    name: `n${index + 1}`,
    address: `10.77.0.${index + 1}`,
    cpus: [cpus[index % cpus.length] ?? 0],
    clockOffset: offsets[index] ?? 0,
    disk: roots.get(`n${index + 1}`) ?? (options.ownDisks ? '/' : undefined),
    shares: shares.filter(([node]) => node === `n${index + 1}`).map(([, path]) => path),
  }));
  const nodeWithoutRoot = nodes.find((node) => !roots.has(node.name));
  if (options.systemd && nodeWithoutRoot !== undefined)
    throw new LabRefusal(refusal('lab-root-required', { node: nodeWithoutRoot.name }));
  const bare = options.bare || options.systemd;
  return {
    name,
    cgroup2: cgroup2Mount(),
    agent: options.agent && !bare,
    bare,
    systemd: options.systemd,
    nodes,
    latencyUs: options.latencyUs,
    size: options.size ?? CLUSTER_SIZES.find((size) => size >= options.nodes) ?? MAX_NODE,
  };
}

// Parses a NODE=DIRECTORY option. Colons and commas are rejected, because they are separators in mount(8)
// options.
function parseDirectory(option: string, text: string, nodes: number): [string, string] {
  const [, node = '', path = ''] = /^n(\d+)=([^:,\\]+)$/.exec(text) ?? [];
  const directory = resolve(path);
  if (path === '' || Number(node) < 1 || Number(node) > nodes)
    throw new LabRefusal(
      refusal('lab-invalid-option', {
        option,
        value: text,
        expected: `NODE=DIRECTORY, such as n${nodes}=/srv/debian`,
      }),
    );
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new LabRefusal(refusal('lab-directory-missing', { option, directory }));
  return [`n${Number(node)}`, directory];
}

function chooseCpus(list: string | undefined): number[] {
  const usable = usableCpus();
  if (list === undefined) return usable;
  const requested = expandCpus(list);
  const unusable = requested.find((cpu) => !usable.includes(cpu));
  if (unusable === undefined) return requested;
  throw new LabRefusal(refusal('lab-cpu-unavailable', { cpu: unusable, available: usable.join(', ') }));
}

function clockOffsets(text: string, nodes: number): number[] {
  const offsets = text.split(',').map((item) => (/^\d{1,8}$/.test(item) ? Number(item) : NaN));
  if (offsets.some(Number.isNaN) || (offsets.length !== 1 && offsets.length !== nodes)) {
    throw new LabRefusal(
      refusal('lab-invalid-option', {
        option: '--clock-offset',
        value: text,
        expected: `a number of seconds, or ${nodes} comma-separated numbers`,
      }),
    );
  }
  return offsets.length > 1
    ? offsets
    : Array.from({ length: nodes }, (_, index) => index * (offsets[0] ?? 0));
}

function requireNative(): void {
  if (existsSync(treeFile('native/build/krg-init'))) return;
  throw new LabRefusal(refusal('lab-not-built', { path: 'native/build/krg-init' }));
}
