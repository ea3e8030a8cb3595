// An agent with root: a member of the cluster whose programs move, with all that its machine has for them.
// Types only.
import type { Bandwidth } from './migration/trees/migration-history';
import type { Guests } from './migration/trees/guests';
import type { Cgroups } from './platform/linux/cgroups';
import type { CriuFeatures } from './platform/criu/features';
import type { DirtyRates, HomeCooldowns } from './migration/trees/migration-history';
import type { GuestNamespace } from './platform/linux/guest-namespace';
import type { RemoteTrees } from './migration/trees/remote-trees';
import type { ClusterContext } from './cluster/membership/cluster-context';
import type { NativeSockets } from './platform/native/native-sockets';
import type { MigrationMetrics } from './migration/trees/migration-metrics';
import type { PidCursor } from './platform/linux/pid-cursor';
import type { ProcessTable } from './platform/linux/process-table';
import type { SleepTimes } from './platform/linux/sleep-times';
import type { UserFiles } from './platform/native/user-files';
import type { FileServers } from './migration/sandbox/file-servers';
import type { HomeLocks } from './migration/sandbox/home-locks';
import type { HomeSockets } from './migration/sandbox/home-sockets';
import type { Sandboxes } from './migration/sandbox/sandboxes';

export interface AgentContext extends ClusterContext {
  readonly table: ProcessTable;
  readonly cgroups: Cgroups;
  readonly pidCursor: PidCursor;
  readonly guestNamespace: GuestNamespace;
  readonly sleepTimes: SleepTimes;
  /** Who looks at files of users. */
  readonly files: UserFiles;
  /** Programs of others that run here, and those whose home is here and that are away. */
  readonly guests: Guests;
  readonly remoteTrees: RemoteTrees;
  /** Their homes' files here, and this home's where its programs are. */
  readonly sandboxes: Sandboxes;
  readonly fileServers: FileServers;
  /** What its programs elsewhere have at this home. */
  readonly homeLocks: HomeLocks;
  readonly homeSockets: HomeSockets;
  /** What moves have taught. */
  readonly bandwidth: Bandwidth;
  readonly dirtyRates: DirtyRates;
  readonly homeCooldowns: HomeCooldowns;
  readonly migrationMetrics: MigrationMetrics;
  readonly criuFeatures: CriuFeatures;
  /** Directory of the built native programs. */
  readonly nativeDirectory: string;
  readonly nativeSockets: NativeSockets;
}
