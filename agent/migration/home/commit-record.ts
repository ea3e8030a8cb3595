// The home's record of a unit as a move leaves it: writing it is the commit.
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
import { outerPidsOf } from '../trees/nested-trees';

type Dependencies = Pick<AgentContext, 'peers' | 'remoteTrees' | 'table'>;

/** Where it has its home's files from now on; undefined: they are the node's own. */
interface TargetFileServer {
  readonly fileServer: number | undefined;
  /** What `FileServers.mark` said of that. */
  readonly savepoints: readonly FileServerSavepoint[];
}

/**
 * `unit`: as it was found when it was frozen. `old`: the record before, if the unit was away. `streams`: where they go
 * back to, if it was begun again.
 */
export function buildCommitRecord(
  agent: Dependencies,
  { after, target }: MigrationPlan,
  tree: Pick<DumpReply__Output, 'processes' | 'channels' | 'ppid'> & {
    readonly limits: HomeRecord['limits'] | null;
  },
  previousRecord: HomeRecord | undefined,
  nodeOptions: NodeLocalResources,
  { fileServer, savepoints }: TargetFileServer,
  streams: readonly StreamPosition[] | undefined,
): HomeRecord {
  return {
    ...(fileServer === undefined ? {} : { fileServer }),
    ...nodeOptions,
    ...(previousRecord === undefined
      ? initialFields(agent, tree, after.migrationId)
      : carriedFields(agent, previousRecord)),
    visited: [...(previousRecord?.visited ?? [agent.peers.self.id]), target],
    pid: after.pid,
    comm: tree.processes[0]?.comm ?? '',
    generation: after.generation,
    node: target,
    nmigs: (previousRecord?.nmigs ?? 0) + 1,
    ppid: tree.ppid,
    limits: tree.limits ?? undefined,
    ...checkpointFields(agent, target, previousRecord?.checkpoint, savepoints, streams),
    ...(streams === undefined ? {} : restartFields(after.generation, streams, previousRecord)),
  };
}

// What it does at home nobody notes: of that no server is known.
function checkpointFields(
  { peers }: Dependencies,
  target: number,
  checkpoint: CheckpointRecord | undefined,
  savepoints: readonly FileServerSavepoint[],
  streams: readonly StreamPosition[] | undefined,
): Pick<HomeRecord, 'checkpoint'> {
  if (checkpoint === undefined) return {};
  const earlier = streams === undefined ? checkpoint.savepoints : []; // begun again: all of that was undone
  const isAtHome = target === peers.self.id;
  return {
    checkpoint: {
      ...checkpoint,
      savepoints: isAtHome ? [{ server: 0, savepoint: 0 }] : [...earlier, ...savepoints],
    },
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
  'migrationId' | 'pids' | 'unreportedKills' | 'channels' | 'outerPids' | 'killed'
>;

function initialFields(
  agent: Dependencies,
  { processes, channels }: Pick<DumpReply__Output, 'processes' | 'channels'>,
  migrationId: number,
): CarriedFields {
  const outerPids = outerPidsOf(agent, processes);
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

// What the first move laid down, and who has ended at home since: also while this move was under way.
function carriedFields(agent: Dependencies, previousRecord: HomeRecord): CarriedFields {
  const {
    pids: processes,
    unreportedKills,
    killed = [],
    outerPids,
  } = agent.remoteTrees.get(previousRecord.pid)?.record ?? previousRecord;
  return {
    migrationId: previousRecord.migrationId,
    pids: processes,
    unreportedKills: unreportedKills ?? [],
    ...(killed.length === 0 ? {} : { killed }),
    ...(outerPids === undefined ? {} : { outerPids }),
    channels: previousRecord.channels,
  };
}
