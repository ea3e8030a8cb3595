// Builds the home record that results from a migration. The home record states where a process tree runs, and
// the home node commits the migration by writing the record.
import type { DumpReply__Output } from '../../../proto';
import type { MigrationPlan } from '../protocol/home-record';
import type {
  HomeRecord,
  NodeLocalResources,
  CheckpointRecord,
  FileServerSavepoint,
  StreamPosition,
} from '../../platform/daemon/record-store';
import type { AgentContext } from '../../context';

type Dependencies = Pick<AgentContext, 'peers' | 'remoteTrees'>;

/**
 * The homefs server that the tree uses on the target. `fileServer` is undefined if the target needs no server
 * from this node.
 */
interface TargetFileServer {
  readonly fileServer: number | undefined;
  /** The result of `FileServers.setSavepoint` for the server. */
  readonly savepoints: readonly FileServerSavepoint[];
  /** The checkpoint that the savepoints belong to. */
  readonly checkpoint: CheckpointRecord | undefined;
}

interface CommittedTree extends Pick<DumpReply__Output, 'processes' | 'channels' | 'ppid'> {
  readonly limits: HomeRecord['limits'] | null;
  /** The result of `FrozenOriginals.outerPids`. Only the first migration uses the value. */
  readonly outerPids?: HomeRecord['outerPids'] | undefined;
}

/**
 * Returns the record that commits a migration.
 *
 * @param tree the process tree as inspected after the freeze
 * @param previousRecord the current record, or undefined on the tree's first migration
 * @param streams the positions to which the streams rewind; defined only for a restart from a checkpoint
 */
export function buildCommitRecord(
  agent: Dependencies,
  { after, target }: MigrationPlan,
  tree: CommittedTree,
  previousRecord: HomeRecord | undefined,
  nodeOptions: NodeLocalResources,
  { fileServer, savepoints, checkpoint }: TargetFileServer,
  streams: readonly StreamPosition[] | undefined,
): HomeRecord {
  return {
    ...(fileServer === undefined ? {} : { fileServer }),
    ...nodeOptions,
    ...(previousRecord === undefined
      ? initialFields(tree, after.migrationId)
      : carriedFields(agent, previousRecord)),
    visited: [...(previousRecord?.visited ?? [agent.peers.self.id]), target],
    pid: after.pid,
    comm: tree.processes[0]?.comm ?? '',
    generation: after.generation,
    node: target,
    nmigs: (previousRecord?.nmigs ?? 0) + 1,
    ppid: tree.ppid,
    limits: tree.limits ?? undefined,
    ...checkpointFields(target === agent.peers.self.id, checkpoint, savepoints, streams),
    ...(streams === undefined ? {} : restartFields(after.generation, streams, previousRecord)),
  };
}

// Adds the savepoint of the target's file server to the tree's checkpoint.
function checkpointFields(
  isAtHome: boolean,
  checkpoint: CheckpointRecord | undefined,
  savepoints: readonly FileServerSavepoint[],
  streams: readonly StreamPosition[] | undefined,
): Pick<HomeRecord, 'checkpoint'> {
  if (checkpoint === undefined) return {};
  // A restart has already rolled back all changes since the earlier savepoints.
  const earlier = streams === undefined ? checkpoint.savepoints : [];
  // A tree at home bypasses homefs, and thus the undo log.
  return {
    checkpoint: isAtHome
      ? { ...checkpoint, savepoints: [], hasUnloggedChanges: true }
      : { ...checkpoint, savepoints: [...earlier, ...savepoints] },
  };
}

function restartFields(
  generation: number,
  streams: readonly StreamPosition[],
  previousRecord: HomeRecord | undefined,
): Pick<HomeRecord, 'restarted' | 'unreportedKills'> {
  return { restarted: { generation, streams }, unreportedKills: previousRecord?.killed ?? [] };
}

type CarriedFields = Pick<
  HomeRecord,
  'migrationId' | 'pids' | 'unreportedKills' | 'channels' | 'outerPids' | 'killed' | 'killedGroups' | 'kills'
>;

function initialFields(
  { processes, channels, outerPids }: CommittedTree,
  migrationId: number,
): CarriedFields {
  return {
    migrationId,
    pids: processes.map((process) => process.pid),
    unreportedKills: [],
    ...(outerPids === undefined ? {} : { outerPids }),
    channels: channels.map(({ id, kind, direction, fd, pid, key, path, shared }) => ({
      id,
      kind,
      direction,
      fd,
      pid,
      key,
      path,
      shared,
    })),
  };
}

// Returns the fields that the first migration established, plus the processes that have since been killed on
// the home node. Rereads the current record, because a kill may have happened during this migration.
function carriedFields(agent: Dependencies, previousRecord: HomeRecord): CarriedFields {
  const {
    pids: processes,
    unreportedKills,
    killed = [],
    killedGroups = [],
    kills,
    outerPids,
  } = agent.remoteTrees.get(previousRecord.pid)?.record ?? previousRecord;
  return {
    migrationId: previousRecord.migrationId,
    pids: processes,
    unreportedKills: unreportedKills ?? [],
    ...(killed.length === 0 ? {} : { killed }),
    ...(killedGroups.length === 0 ? {} : { killedGroups }),
    ...(kills === undefined ? {} : { kills }),
    ...(outerPids === undefined ? {} : { outerPids }),
    channels: previousRecord.channels,
  };
}
