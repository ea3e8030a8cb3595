// The interface between the demos and their cluster, which is either a lab or a set of rootless agents.
import type { ChildProcess } from 'node:child_process';
import type { Loop } from './loops';

/** A running cluster with load balancing off. */
export interface DemoCluster {
  /** The path of the socket of the first node's agent. */
  readonly socket: string;
  /** The kind of busy loop that the cluster can migrate. */
  readonly loop: Loop;
  /** False if every node may use all CPUs, so that balancing cannot shorten a run. */
  readonly hasOwnCpus: boolean;
  /** Runs a shell script in `folder` on the first node. The script's children end when the cluster stops. */
  readonly startShell: (script: string, folder: string) => ChildProcess;
  /** Converts a PID that such a script reports into the PID that krg's commands show. */
  readonly clusterPid: (pid: number) => number;
  readonly stop: () => Promise<void>;
}
