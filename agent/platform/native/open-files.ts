// Handles open files that a migrating process tree shares with other processes, using the helper
// krg-user-files. Finds the descriptors that refer to the same open file description, and sets O_APPEND on
// shared output files while the tree runs on another node.
import { join } from 'node:path';
import { captureStderr, spawn } from '../linux/child-process';
import type { ChannelPlan } from './channel';
import { encodeFrame, FRAME } from '../wire/frames';
import { encodeRequest } from '../linux/helper-calls';
import type { UserFiles } from './user-files';
import type { ProcessRef } from '../linux/proc/process-ref';

/** A descriptor of a process. `outerPid` is the PID in the agent's namespace. */
export interface DescriptorRef {
  readonly outerPid: number;
  readonly fd: number;
}

/**
 * For each descriptor in each group, returns the index of the first descriptor in that group with the same
 * open file description.
 */
export function compareOpenFiles(
  files: UserFiles,
  groups: readonly (readonly DescriptorRef[])[],
): Promise<number[][]> {
  return files.compare(groups);
}

/**
 * A descriptor that may be an output file shared with other processes on this node. `key` is CRIU's name for
 * the file.
 */
type Writer = Pick<ChannelPlan, 'kind' | 'shared' | 'pid' | 'fd' | 'key'>;

interface FrozenChannels {
  readonly processes: readonly (ProcessRef & { readonly pid: number })[];
  readonly channels: readonly Writer[];
}

/**
 * A process tree from this node that now runs remotely, and that may share output files with local processes.
 * `key` is CRIU's name for such a file.
 */
export interface RemoteWriter {
  /** Whether a live process of the tree writes to the file. */
  appends(key: string): boolean;
  /**
   * Tells the deputies (the local relays) of the tree's exited processes not to clear O_APPEND on the file.
   */
  leaveAppended(key: string): void;
}

/**
 * Tracks which shared files must have O_APPEND. A remote process can no longer share a file offset with local
 * processes, so all writers append instead of overwriting each other. The last remote writer to exit clears
 * the flag.
 */
export class AppendedFiles {
  private readonly referenceCounts = new Map<string, number>();
  private readonly pendingReleases = new Set<Promise<void>>();

  constructor(private readonly remoteWriters: () => readonly RemoteWriter[]) {}

  has(key: string): boolean {
    return (this.referenceCounts.get(key) ?? 0) > 0 || this.remoteWriters().some((tree) => tree.appends(key));
  }

  /**
   * Sets O_APPEND on the shared output files of a frozen tree, so that the dump records the flag too. Adds
   * callbacks to `releases`. The caller must run them once the tree's deputies have taken over, or the
   * migration has failed. Rejects if the flag cannot be set.
   */
  async acquire(nativeDirectory: string, tree: FrozenChannels, releases: (() => void)[]): Promise<void> {
    for (const { kind, shared, pid, fd, key } of tree.channels) {
      const holder = tree.processes.find((member) => member.pid === pid);
      if (kind !== 'file' || !shared || holder === undefined) continue;
      this.referenceCounts.set(key, (this.referenceCounts.get(key) ?? 0) + 1);
      releases.push(() => this.referenceCounts.set(key, (this.referenceCounts.get(key) ?? 0) - 1));
      // Prevent a race in which another writer's cleanup clears the flag after this call has set it.
      for (const tree of this.remoteWriters()) tree.leaveAppended(key);
      await Promise.all(this.pendingReleases);
      const end = await enableAppend(nativeDirectory, holder, fd);
      releases.push(() => {
        const ended = end(!this.has(key)).then(() => void this.pendingReleases.delete(ended));
        this.pendingReleases.add(ended);
      });
    }
  }
}

// Sets O_APPEND through a krg-user-files child, and resolves once the flag is set. The resulting function
// ends the child, optionally clearing the flag, and resolves when the child has exited.
function enableAppend(
  nativeDirectory: string,
  holder: ProcessRef,
  fd: number,
): Promise<(shouldClearFlag: boolean) => Promise<void>> {
  const request = encodeRequest('ExpectedDescriptor', { process: holder, fd });
  const child = spawn(join(nativeDirectory, 'krg-user-files'), ['append'], { stdio: 'pipe' });
  child.stdin.on('error', () => undefined).write(request); // the `exit` event reports a failure
  return new Promise((resolve, reject) => {
    const readStderr = captureStderr(child);
    const ended = new Promise<void>((done) => child.once('exit', () => done()));
    child.stdout.once('data', () =>
      resolve((shouldClearFlag) => {
        child.stdin.end(shouldClearFlag ? encodeFrame(FRAME.helperRequest) : '');
        return ended;
      }),
    );
    child
      .once('error', reject)
      .once('exit', () => reject(new Error(readStderr() || 'krg-user-files exited')));
  });
}
