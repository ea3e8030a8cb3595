// The shared services of a root agent, the daemon that migrates processes to and from this node.
// root-agent.ts builds the services, and other modules pick the fields that they need. Types only.
//
// A process's home node is the node where the process started. A guest is a migrated process on the node that
// runs the process now. A sandbox is the set of namespaces in which a guest sees its home node's files and
// network.
import type { Bandwidth } from './migration/trees/migration-history';
import type { DepartureImages } from './migration/common/departure-images';
import type { IdlePriority } from './platform/linux/idle-priority';
import type { Guests } from './migration/trees/guests';
import type { Cgroups } from './platform/linux/cgroups';
import type { CriuFeatures } from './platform/criu/features';
import type { CriuHealth } from './platform/criu/health';
import type { DirtyRates, HomeCooldowns } from './migration/trees/migration-history';
import type { KillRelay } from './platform/native/kill-relay';
import type { SupervisedNamespace } from './platform/linux/guest-namespace';
import type { RemoteTrees } from './migration/trees/remote-trees';
import type { ClusterContext } from './cluster/membership/cluster-context';
import type { DialingHelpers } from './cluster/rpc/data-route';
import type { NativeSockets } from './platform/native/native-sockets';
import type { MigrationMetrics } from './migration/trees/migration-metrics';
import type { PidCursor } from './platform/linux/pid-cursor';
import type { ProcessTable } from './platform/linux/process-table';
import type { SleepTimes } from './platform/linux/sleep-times';
import type { UserFiles } from './platform/native/user-files';
import type { FileServers } from './migration/sandbox/file-servers';
import type { GpuAllocations } from './migration/trees/gpu-allocations';
import type { HomeLocks } from './migration/sandbox/home-locks';
import type { HomeSockets } from './migration/sandbox/home-sockets';
import type { Sandboxes } from './migration/sandbox/sandboxes';

export interface AgentContext extends ClusterContext {
  readonly table: ProcessTable;
  readonly cgroups: Cgroups;
  readonly idlePriority: IdlePriority;
  readonly pidCursor: PidCursor;
  readonly guestNamespace: SupervisedNamespace;
  readonly killRelay: KillRelay;
  readonly sleepTimes: SleepTimes;
  /** Accesses users' files through the helper krg-user-files, so that the agent never blocks. */
  readonly files: UserFiles;
  /**
   * The migrated process trees that run on this node (`guests`), and the home-side state of the migrated
   * trees that started on this node (`remoteTrees`).
   */
  readonly guests: Guests;
  readonly remoteTrees: RemoteTrees;
  /**
   * The sandboxes that give guests on this node their home nodes' files (`sandboxes`), and the servers that
   * export this node's files to other nodes (`fileServers`).
   */
  readonly sandboxes: Sandboxes;
  readonly fileServers: FileServers;
  /** The file locks and sockets that this node holds on behalf of its migrated processes. */
  readonly homeLocks: HomeLocks;
  readonly homeSockets: HomeSockets;
  /** This node's GPUs, and the jobs that hold them. */
  readonly gpus: GpuAllocations;
  readonly departureImages: DepartureImages;
  /** Measurements from earlier migrations. */
  readonly bandwidth: Bandwidth;
  readonly dirtyRates: DirtyRates;
  readonly homeCooldowns: HomeCooldowns;
  readonly migrationMetrics: MigrationMetrics;
  readonly criuFeatures: CriuFeatures;
  readonly criuHealth: CriuHealth;
  /** Directory of the built native programs. */
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
  readonly dialingHelpers: DialingHelpers;
}
