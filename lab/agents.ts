// Sets up the agents (krgd) of a lab, a cluster of virtual nodes on one machine. Writes each node's krg.toml
// and certificates, and waits until all agents see each other.
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import {
  createAuthority,
  issueNodeCertificate,
  type KeyedCertificate,
} from '../agent/cluster/rpc/certificates';
import { renderConfig, type Config } from '../agent/platform/config/config';
import { defaults } from '../agent/platform/config/defaults';
import { refusal, type Refusal } from '../proto/errors';
import type { RequestedMode } from '../proto/migration-mode';
import { tailOf, writeText } from './files';
import { criuCommand, nodeFiles, nodeLog, treeFile } from './layout';
import { LabRefusal } from './refusal';
import { peersSeenBy } from './status';
import { readPartitions, runningInit, type Lab, type LabNode } from './state';
import { waitFor } from './waiting';

const READY_BASE_TIMEOUT_MS = 30_000;
// Starting an agent takes a second of CPU time, and all nodes of a lab share the CPUs of one machine.
const READY_TIMEOUT_PER_NODE_MS = 2_000;
const TLS = '/run/krg/tls';
/** The agent's persistent directory, which survives a node's simulated power loss but not `krglab stop`. */
const NODE_LIB = '/run/krg/lib';

/** The settings that apply to all agents of a lab. */
export interface AgentSettings {
  readonly balance: boolean;
  /**
   * Seconds after which an unresponsive remote node is declared dead; the timeout for a home node is three
   * quarters of this value. Undefined means the agent's defaults.
   */
  readonly deadAfterS: number | undefined;
  /** The memory transfer mode for migrations that specify none. Undefined means the agent's default. */
  readonly mode: RequestedMode | undefined;
}

/** Throws a `LabRefusal` if the agent has not been compiled. */
export function requireAgent(): void {
  if (existsSync(treeFile('dist/agent/main.js'))) return;
  throw new LabRefusal(refusal('lab-agent-not-built'));
}

/**
 * Creates a new certificate authority, and writes every node's krg.toml and certificates to the directory
 * from which node.sh copies them.
 */
export async function writeAgentFiles(lab: Lab, settings: AgentSettings, now: Date): Promise<void> {
  const authority = await createAuthority(`krglab ${lab.name}`, now, lab.size);
  for (const node of lab.nodes) {
    const identity = { nodeId: node.id, nodeName: node.name, address: node.address };
    writeNodeFiles(
      lab,
      node,
      settings,
      authority.certPem,
      await issueNodeCertificate(authority, identity, now),
    );
  }
}

/**
 * Waits until the agent of every running node is ready and sees all other running nodes, except those
 * separated by a partition.
 *
 * @throws {LabRefusal} on timeout, with the end of an unready agent's log
 */
export async function awaitAgents(lab: Lab, signal?: AbortSignal): Promise<void> {
  const up = lab.nodes.filter((node) => runningInit(lab.name, node.name) !== undefined);
  const findUnready = (): LabNode | undefined => up.find((node) => missingFor(lab, up, node).length > 0);
  const timeoutMs = READY_BASE_TIMEOUT_MS + READY_TIMEOUT_PER_NODE_MS * up.length;
  if ((await waitFor(() => findUnready() === undefined, { timeoutMs, signal })) === true) return;
  const node = findUnready();
  if (node !== undefined)
    throw new LabRefusal(notReadyRefusal(lab, node, missingFor(lab, up, node), timeoutMs));
}

function missingFor(lab: Lab, up: readonly LabNode[], node: LabNode): string[] {
  const seen = peersSeenBy(lab, node);
  if (seen === undefined) return [node.name];
  const partitions = readPartitions(lab.name).filter(
    (partition) => partition.from === node.name || partition.to === node.name,
  );
  const reachable = up.filter(
    (other) =>
      other !== node &&
      !partitions.some((partition) => partition.from === other.name || partition.to === other.name),
  );
  return reachable.map((other) => other.name).filter((name) => !seen.includes(name));
}

function notReadyRefusal(lab: Lab, node: LabNode, missing: readonly string[], timeoutMs: number): Refusal {
  const values = {
    node: node.name,
    seconds: timeoutMs / 1000,
    log: tailOf(nodeLog(lab.name, node.name), 10),
  };
  return missing.includes(node.name)
    ? refusal('lab-agent-not-ready', values)
    : refusal('lab-peers-missing', { ...values, peers: missing.join(', ') });
}

function writeNodeFiles(
  lab: Lab,
  node: LabNode,
  settings: AgentSettings,
  caPem: string,
  nodeCertificate: KeyedCertificate,
): void {
  const files = nodeFiles(lab.name, node.name);
  mkdirSync(join(files, 'tls'), { recursive: true, mode: 0o700 });
  writeText(join(files, 'tls/ca.pem'), caPem);
  writeText(join(files, 'tls/cert.pem'), nodeCertificate.certPem);
  writeText(join(files, 'tls/key.pem'), nodeCertificate.keyPem);
  writeText(join(files, 'krg.toml'), renderConfig(configOf(lab, node, settings)));
  // All labs use the same kernel, CRIU and build, so their agents share the result of one CRIU self-test.
  symlinkSync(treeFile('dist/criu-self-test'), join(files, 'criu-self-test'));
}

function configOf(lab: Lab, node: LabNode, settings: AgentSettings): Config {
  const peerOf = ({ id, name, address }: LabNode): Config['node'] => ({
    id,
    name,
    address,
    port: defaults.node.port,
  });
  return {
    node: peerOf(node),
    tls: { ca: `${TLS}/ca.pem`, cert: `${TLS}/cert.pem`, key: `${TLS}/key.pem` },
    peers: lab.nodes.filter((other) => other.id !== node.id).map(peerOf),
    paths: { ...defaults.paths, lib: NODE_LIB },
    criu: { command: criuCommand(), allow_untested: process.env['KRG_CRIU_UNTESTED'] === '1' },
    // A lab is for trying krg under any UID, with or without an account.
    access: { users: ['*'], mapped_users: [] },
    join: defaults.join,
    survive: defaults.survive,
    drain: defaults.drain,
    workstation: { ...defaults.workstation, owners: [] },
    sandbox: {
      ...defaults.sandbox,
      hidden: [...defaults.sandbox.hidden],
    },
    // All nodes share one machine, so their speeds are equal. The terminals of the user who tries out the lab
    // must not make the scheduler treat a node as interactive.
    balance: {
      ...defaults.balance,
      start_at_home: [...defaults.balance.start_at_home],
      enabled: settings.balance,
      speed: 1,
      interactive: 'no',
    },
    // The machine's GPUs would keep every process at home.
    resources: { labels: [], gpus: [], gpu_library_dirs: [...defaults.resources.gpu_library_dirs] },
    limits: {
      ...defaults.limits,
      ...(settings.deadAfterS === undefined
        ? {}
        : {
            remote_timeout_s: settings.deadAfterS,
            partition_timeout_s: settings.deadAfterS,
            home_timeout_s: Math.ceil(0.75 * settings.deadAfterS),
          }),
    },
    migration: { ...defaults.migration, mode: settings.mode ?? defaults.migration.mode },
  };
}
