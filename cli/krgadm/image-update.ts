// krgadm netboot update: brings the image that krgadm image has made to the machines that run an older one, each while it
// is empty. They fetch it where they boot from; its sum goes by the connection between agents.
import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeStatus__Output as NodeStatus } from '../../proto';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import type { LocalAgent } from '../../commands/agent-client';
import { report, type Terminal } from '../../commands/command';
import { withAgent } from '../connection';
import { IMAGE } from './image';
import { outlivingConnection, type LastingTerminal } from './lost-connection';
import {
  allNodes,
  oneByOne,
  secondsOf,
  untilInterrupt,
  type MaintenanceOptions,
  type Work,
} from './maintenance';

/** Exit status 0 when all such machines run it. */
export function updateImages(options: MaintenanceOptions, terminal: Terminal): Promise<number> {
  return outlivingConnection(terminal, (lasting) => updateWith(options, lasting));
}

async function updateWith(
  { force = false, wait }: MaintenanceOptions,
  terminal: LastingTerminal,
): Promise<number> {
  const waitS = secondsOf(wait);
  if (!waitS.ok) return report(waitS.error, terminal);
  return withAgent(async (agent) => {
    const known = await allNodes(agent);
    if (!known.ok) return report(known.error, terminal);
    const { nodes, self } = known.value;
    const image = await findImage(agent);
    if (!image.ok) return report(image.error, terminal);
    const older = await thoseToUpdate(agent, nodes, self, image.value);
    if (older.length === 0) {
      terminal.print(`no machine that is there runs an older image than ${image.value.split(' ')[1]}\n`);
      return 0;
    }
    const work = { image: image.value, reboots: 'always', force, waitS: waitS.value } as const;
    return updateAll(agent, older, self, work, terminal);
  });
}

/**
 * One machine may be somebody else's by now, and keeps the others from no fixes; an image that does not boot ends no
 * more than two.
 */
export function updateAll(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  work: Work,
  terminal: LastingTerminal,
): Promise<number> {
  return untilInterrupt((stop) =>
    oneByOne(agent, nodes, self, work, terminal, (done, failures) => {
      const missing = failures.filter(({ kind }) => kind === 'unreachable');
      return stop.aborted || (done === 0 && missing.length > 1);
    }),
  );
}

async function thoseToUpdate(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  self: number,
  image: string,
): Promise<NodeStatus[]> {
  const others = nodes.filter(({ id, state }) => id !== self && state === 'online');
  const answers = await Promise.all(
    others.map(({ id }) => agent.power('reboot', String(id), { image, onlyAsk: true })),
  );
  return others.filter((_, index) => answers[index]?.ok === true);
}

// As a node is told of it (agent/evacuation/next-image.ts).
async function findImage(agent: LocalAgent): Promise<Result<string>> {
  if (!existsSync(join(IMAGE, 'version')))
    return legacyRefuse('not-found', 'there is no image here yet: krgadm image makes one');
  const version = readFileSync(join(IMAGE, 'version'), 'utf8').trim();
  const netboot = await agent.netboot({});
  if (!netboot.ok) return netboot;
  if (netboot.value.files === '')
    return legacyRefuse(
      'failed',
      'the image is not served, and machines fetch it by the network: krgadm netboot start',
    );
  const sum = createHash('sha256');
  for (const name of ['vmlinuz', 'initrd.img'])
    for await (const part of createReadStream(join(IMAGE, name))) sum.update(part as Buffer);
  return ok(`${netboot.value.files} ${version} ${sum.digest('hex')}`);
}
