// Cleans up after an agent crash. At startup, before serving requests, the new agent removes the processes,
// cgroups and images that the previous agent's migrations left behind and that no record mentions.
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { Cgroups } from '../../platform/linux/cgroups';
import { argumentBytesLimit } from '../../platform/native/proc-memory-reader';
import type { AgentContext } from '../../context';
import type { FrozenTrees } from '../source/frozen-trees';
import type { PostcopyServer } from '../source/postcopy-server';
import {
  hasPid,
  identifyProcesses,
  killProcess,
  type StartedProcess,
} from '../../platform/linux/proc/process-ref';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'fileServers' | 'files' | 'guests' | 'sandboxes' | 'table'
>;

/** The state, other than guests, that was loaded from the previous agent's records. */
interface AdoptedState {
  readonly frozen: FrozenTrees;
  readonly postcopyServer: PostcopyServer;
}

/**
 * Kills unfinished restores, whose processes have never run, together with their shims and other stray
 * helpers. Thaws cgroups that have no freeze record, and removes stale images. Call after the guests, the
 * frozen trees and the retained post-copy memory have been adopted.
 */
export async function removeLeftovers(agent: Dependencies, adopted: AdoptedState): Promise<void> {
  const recordedGuests = new Set([
    ...agent.guests.recordedNames(),
    ...adopted.postcopyServer.all().map(({ cgroup }) => cgroup.replace(/^guests\//, '')),
  ]);
  for (const name of agent.cgroups.childNames('guests')) {
    const [pid = 0, generation = 0] = name.split('.').map(Number);
    if (recordedGuests.has(name)) continue;
    await agent.files.clearRobustLists(
      identifyProcesses(agent.guests.outerPidsOf({ pid, generation })).map((process) => ({
        ...process,
        uid: 0,
      })),
    );
    await agent.guests.erase(pid, generation);
  }
  await killStrayHelpers(agent, recordedGuests, adopted);
  agent.sandboxes.removeStaleRecords();
  thawUnrecordedCgroups(agent, adopted);
  removeImages(agent, adopted);
}

// Kills helper processes that no record mentions. The peer of a killed krg-pages gets no more replies, and is
// then terminated by the agent on the peer's node.
async function killStrayHelpers(
  agent: Dependencies,
  recordedGuests: ReadonlySet<string>,
  { frozen, postcopyServer }: AdoptedState,
): Promise<void> {
  const links = new Set([
    ...agent.guests.dataLinkIds(),
    ...frozen.all().map(({ record }) => record.data.id),
    ...postcopyServer.all().map(({ data }) => data.id),
  ]);
  // Both ends of a sandbox have the same ID, and run on the same node if a tree returns home with connections.
  const [remoteIds, homeIds] = [new Set(agent.sandboxes.ids()), new Set(agent.fileServers.ids())];
  agent.table.refresh();
  for (const { program, args, ...helper } of await listHelpers(agent)) {
    const [first = '', second = ''] = args;
    const sandboxIds = first === 'remote' ? remoteIds : homeIds;
    const isStray =
      (program === 'krg-shim' && Number(first) > 0 && !recordedGuests.has(`${first}.${second}`)) ||
      (program === 'krg-pages' && !links.has(second)) ||
      (['krg-homefs', 'krg-netproxy'].includes(program) && !sandboxIds.has(second));
    if (isStray) killProcess(helper);
  }
}

/**
 * Kills a krg-pages that the previous agent had only just started, and whose control socket therefore cannot
 * be reached.
 */
export async function killUnreachablePages(agent: Dependencies, id: string): Promise<void> {
  for (const { program, args, ...helper } of await listHelpers(agent))
    if (program === 'krg-pages' && args[1] === id) killProcess(helper);
}

// Any user can execute one of krg's programs, and can then block reads of its command line.
async function listHelpers({
  files,
  table,
}: Dependencies): Promise<(StartedProcess & { program: string; args: string[] })[]> {
  const helpers = table.all().filter(({ kind }) => kind === 'krg');
  const commandLines = await files.procMemory.arguments(helpers);
  return helpers.flatMap(({ outerPid, stat: { startTicks } }, index) => {
    const [path = '', ...args] = commandLines[index] ?? [];
    // A user's many processes shorten all command lines, and a truncated ID must not pass for an unknown one.
    const isComplete = [path, ...args.slice(0, 2)].join(' ').length < argumentBytesLimit(helpers.length);
    return isComplete && hasPid({ outerPid, startTicks })
      ? [{ outerPid, startTicks, program: basename(path), args }]
      : [];
  });
}

// A tree's record is written before the freeze, so a tree that awaits a commit decision always has a record.
// A frozen cgroup without a record is therefore safe to thaw, unless the cgroup holds a suspended guest.
function thawUnrecordedCgroups(
  { guests, cgroups }: Dependencies,
  { frozen, postcopyServer }: AdoptedState,
): void {
  const recordedPaths = new Set([
    ...frozen.all().map((tree) => tree.freezeCgroup),
    ...postcopyServer.all().map((record) => cgroups.path(record.cgroup)),
  ]);
  for (const name of cgroups.childNames('freeze')) {
    const path = cgroups.path(`freeze/${name}`);
    if (recordedPaths.has(path)) continue;
    for (const part of [...cgroups.childNames(`freeze/${name}`).map((child) => join(path, child)), path]) {
      for (const member of Cgroups.membersOf(part)) Cgroups.tryAdd(cgroups.path(''), member);
      Cgroups.remove(part);
    }
  }
  for (const guest of guests.all()) {
    const path = guests.cgroupOf(guest.record);
    if (recordedPaths.has(path) || guest.isSuspended) continue;
    Cgroups.thaw(path);
  }
}

function removeImages({ guests, config }: Dependencies, { frozen }: AdoptedState): void {
  const images = join(config.paths.run, 'images');
  const recordedPaths = new Set([
    ...frozen.all().map((tree) => tree.directory),
    ...[...guests.recordedNames()].map((name) => join(images, `${name}.in`)),
  ]);
  for (const path of imagesIn(images)) if (!recordedPaths.has(path)) removePrivateDirectory(path);
}

function imagesIn(images: string): string[] {
  try {
    return readdirSync(images)
      .filter((name) => /\.(in|out|skip(\.\d+)?)$|^\.removed-/.test(name))
      .map((name) => join(images, name));
  } catch {
    return []; // The directory does not exist until the node's first migration.
  }
}
