// An agent with root: a member of the cluster whose programs move, with all that its machine has for them.
// Types only.
import type { Bandwidth } from './move-history';
import type { Guests } from './bodies';
import type { Cgroups } from '../linux/cgroups';
import type { CriuFeatures } from '../criu/features';
import type { DirtyRates, HomeCooldowns } from './move-history';
import type { GuestNamespace } from '../linux/guest-namespace';
import type { RemoteTrees } from './away-units';
import type { ClusterContext } from '../membership/cluster-agent';
import type { NativeSockets } from '../native/native-sockets';
import type { MigrationMetrics } from './move-metrics';
import type { PidCursor } from '../linux/pid-cursor';
import type { ProcessTable } from '../linux/process-table';
import type { SleepTimes } from '../linux/sleep-times';
import type { UserFiles } from '../native/user-files';
import type { FileServers } from '../rooms/file-servers';
import type { HomeLocks } from '../rooms/home-locks';
import type { HomeSockets } from '../rooms/home-sockets';
import type { Sandboxes } from '../rooms/rooms';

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
