// `krgadm netboot update`: reboots the diskless nodes that run an older image into the image built by `krgadm
// image`, draining each node first. A node downloads the image from the netboot server, and receives the
// image's checksum over the authenticated connection between agents.
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';
import type { LocalAgent } from '../../in-agent/agent-client';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { withAgent } from '../connection';
import { IMAGE } from './image';
import { withDurableTerminal, type DurableTerminal } from './durable-terminal';
import {
  listNodesAndSelf,
  maintainSequentially,
  parseWaitSeconds,
  untilInterrupt,
  type MaintenanceOptions,
  type MaintenancePlan,
} from './maintenance';

/**
 * Updates the outdated diskless nodes that are online, except this node. Returns exit status 0 if all of
 * those nodes then run the new image.
 */
export function updateImages(options: MaintenanceOptions, terminal: Terminal): Promise<number> {
  return withDurableTerminal(terminal, (durableTerminal) => runUpdate(options, durableTerminal));
}

async function runUpdate(
  { force = false, wait }: MaintenanceOptions,
  terminal: DurableTerminal,
): Promise<number> {
  const waitS = parseWaitSeconds(wait);
  if (!waitS.ok) return reportRefusal(waitS.error, terminal);
  return withAgent(async (agent) => {
    const cluster = await listNodesAndSelf(agent);
    if (!cluster.ok) return reportRefusal(cluster.error, terminal);
    const { nodes, self } = cluster.value;
    const image = await findImage(agent);
    if (!image.ok) return reportRefusal(image.error, terminal);
    const outdated = await findOutdatedNodes(agent, nodes, self, image.value);
    if (outdated.length === 0) {
      terminal.print(`no online node needs an update to image ${image.value.split(' ')[1]}\n`);
      return 0;
    }
    const work = { image: image.value, reboots: 'always', force, waitS: waitS.value } as const;
    return updateAll(agent, outdated, self, work, terminal);
  });
}

/**
 * Updates the nodes one at a time. A failure does not stop the run, because a node may be compromised and
 * must not be able to block fixes for the other nodes. The run stops if two nodes fail to come back before
 * any update succeeds, so an image that does not boot takes down at most two nodes.
 */
export function updateAll(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  work: MaintenancePlan,
  terminal: DurableTerminal,
): Promise<number> {
  return untilInterrupt((stop) =>
    maintainSequentially(agent, nodes, self, work, terminal, (done, failures) => {
      const missing = failures.filter(({ kind }) => kind === 'unreachable');
      return stop.aborted || (done === 0 && missing.length > 1);
    }),
  );
}

async function findOutdatedNodes(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  image: string,
): Promise<NodeStatus[]> {
  const peers = nodes.filter(({ id, state }) => id !== self && state === 'online');
  const replies = await Promise.all(
    peers.map(({ id }) => agent.power('reboot', String(id), { image, dryRun: true })),
  );
  return peers.filter((_, index) => replies[index]?.ok === true);
}

// Returns the image reference that a node expects: server address, version, SHA-256 checksum and sizes (see
// agent/scheduling/drain/kexec-image.ts).
async function findImage(agent: LocalAgent): Promise<Result<string>> {
  if (!existsSync(join(IMAGE, 'version'))) return refuse('no-update-image');
  const version = readFileSync(join(IMAGE, 'version'), 'utf8').trim();
  const netboot = await agent.netboot({});
  if (!netboot.ok) return netboot;
  if (netboot.value.filesAddress === '') return refuse('netboot-not-running');
  const hash = createHash('sha256');
  const paths = ['vmlinuz', 'initrd.img'].map((name) => join(IMAGE, name));
  for (const path of paths) for await (const part of createReadStream(path)) hash.update(part as Buffer);
  const sizes = paths.map((path) => statSync(path).size);
  return ok([netboot.value.filesAddress, version, hash.digest('hex'), ...sizes].join(' '));
}
