// Finds a guest's shared files before the guest is dumped: the descriptors whose open file description belongs to
// a channel of kind file. The guest may have moved those descriptors, or opened the same files again, so they are
// compared with the copies that the shim's helper krg-offsets keeps. See docs/design/shared-files.md.
import { ok, type Result } from '../../../proto';
import { refuse } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { ChannelPlan } from '../../platform/native/channel';
import { channelKey, directionOf } from '../preflight/plan-descriptors';
import type { TreeFacts } from '../preflight/tree-facts';

type Dependencies = Pick<AgentContext, 'files' | 'table'>;

const FIRST_FILE_FD = 200; // as in native/guests/shim/offset-keeper.c

/** Returns a channel for each shared file that the guest still has open. */
export async function findGuestSharedFiles(
  agent: Dependencies,
  record: GuestRecord,
  { processes, sharedFileFds }: Pick<TreeFacts, 'processes' | 'sharedFileFds'>,
): Promise<Result<ChannelPlan[]>> {
  const [first] = sharedFileFds;
  if (first === undefined) return ok([]);
  const keeper = await findKeeper(agent, record);
  if (keeper === undefined)
    return refuse('shared-file-holder-exited', { pid: record.pid, path: first.fd.link });
  const known = record.channels.filter(({ kind, fd }) => kind === 'file' && fd >= 0);
  const outerPids = new Map(processes.map(({ pid, outerPid }) => [pid, outerPid]));
  const [firstEqual = []] = await agent.files.compare([
    [
      ...known.map(({ id }) => ({ outerPid: keeper, fd: FIRST_FILE_FD + id })),
      ...sharedFileFds.map(({ pid, fd }) => ({ outerPid: outerPids.get(pid) ?? 0, fd: fd.fd })),
    ],
  ]);
  return ok(
    known.flatMap(({ id, path, shared }, index): ChannelPlan[] => {
      const holder = sharedFileFds.find((_, at) => firstEqual[known.length + at] === index);
      if (holder === undefined) return [];
      const { pid, fd } = holder;
      const key = channelKey('file', fd);
      return [
        { id, kind: 'file', direction: directionOf(fd), fd: fd.fd, pid, key, restoreKey: key, path, shared },
      ];
    }),
  );
}

// Returns the outer PID of the guest's krg-offsets, which has the shim's arguments.
async function findKeeper(
  { files, table }: Dependencies,
  { pid, generation }: GuestRecord,
): Promise<number | undefined> {
  table.refreshChanged();
  const keepers = table
    .all()
    .filter(({ kind, uid, stat }) => kind === 'krg' && uid === 0 && stat.comm === 'krg-offsets');
  const commandLines = await files.procMemory.arguments(keepers);
  return keepers.find((_, at) => commandLines[at]?.slice(1, 3).join('.') === `${pid}.${generation}`)
    ?.outerPid;
}
