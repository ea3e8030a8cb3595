// Facts about open files that only system calls tell, asked through krg-user-files: which descriptors of several
// processes are one open file, and whether all who write through one write at the end of the file.
import { join } from 'node:path';
import { captureStderr, spawn } from '../linux/child-process';
import type { ChannelPlan } from './channel';
import type { UserFiles } from './user-files';

/** A descriptor of a process, by its PID as the agent sees it. */
export interface DescriptorRef {
  readonly outerPid: number;
  readonly fd: number;
}

/** Of each group, for every holder, the index of the first holder with the same open file. */
export function compareOpenFiles(
  files: UserFiles,
  groups: readonly (readonly DescriptorRef[])[],
): Promise<number[][]> {
  return files.compare(
    groups.map((group) => group.map((descriptor) => `${descriptor.outerPid} ${descriptor.fd}`).join(' ')),
  );
}

/** A file that the unit writes and others at home have open as well; `key` is CRIU's name of it. */
type Writer = Pick<ChannelPlan, 'kind' | 'shared' | 'pid' | 'fd' | 'key'>;

interface FrozenChannels {
  readonly processes: readonly { readonly pid: number; readonly outerPid: number }[];
  readonly channels: readonly Writer[];
}

/** A unit that is away, by the files that it and others at home have open: `key` is CRIU's name of one. */
export interface RemoteWriter {
  /** Whether a member that has not ended writes to it. */
  appends(key: string): boolean;
  /** Deputies whose members have ended leave it as it is. */
  leaveAppended(key: string): void;
}

/**
 * Counts for whom files are appended to: where a program that is away writes to the same open file as others
 * at home, what each writes goes to its end. The last one to end takes the flag away.
 */
export class AppendedFiles {
  private readonly referenceCounts = new Map<string, number>();
  private readonly pendingReleases = new Set<Promise<void>>();

  constructor(private readonly remoteWriters: () => readonly RemoteWriter[]) {}

  has(key: string): boolean {
    return (this.referenceCounts.get(key) ?? 0) > 0 || this.remoteWriters().some((tree) => tree.appends(key));
  }

  /**
   * What others at home and the unit write to one file from now on goes to its end; the dump takes that along.
   * `ends` gets what to call when a deputy is there, or nobody needs it. Rejects when it cannot be.
   */
  async acquire(nativeDirectory: string, tree: FrozenChannels, releases: (() => void)[]): Promise<void> {
    for (const { kind, shared, pid, fd, key } of tree.channels) {
      const outerPid = tree.processes.find((member) => member.pid === pid)?.outerPid;
      if (kind !== 'file' || !shared || outerPid === undefined) continue;
      this.referenceCounts.set(key, (this.referenceCounts.get(key) ?? 0) + 1);
      releases.push(() => this.referenceCounts.set(key, (this.referenceCounts.get(key) ?? 0) - 1));
      // whoever is about to take the flag away must not do so after this one
      for (const tree of this.remoteWriters()) tree.leaveAppended(key);
      await Promise.all(this.pendingReleases);
      const end = await enableAppend(nativeDirectory, { outerPid, fd });
      releases.push(() => {
        const ended = end(!this.has(key)).then(() => void this.pendingReleases.delete(ended));
        this.pendingReleases.add(ended);
      });
    }
  }
}

// Resolves when writes through this open file go to its end, with what says whether that is over and resolves
// when it is done.
function enableAppend(
  nativeDirectory: string,
  descriptor: DescriptorRef,
): Promise<(shouldClearFlag: boolean) => Promise<void>> {
  const child = spawn(
    join(nativeDirectory, 'krg-user-files'),
    ['append', String(descriptor.outerPid), String(descriptor.fd)],
    { stdio: 'pipe' },
  );
  return new Promise((resolve, reject) => {
    const readStderr = captureStderr(child);
    const ended = new Promise<void>((done) => child.once('exit', () => done()));
    child.stdout.once('data', () =>
      resolve((shouldClearFlag) => {
        child.stdin.end(shouldClearFlag ? '\n' : '');
        return ended;
      }),
    );
    child
      .once('error', reject)
      .once('exit', () => reject(new Error(readStderr() || 'krg-user-files exited')));
  });
}
