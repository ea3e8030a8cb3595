// Reads the descriptors of the processes that have more than the agent lists itself, for the scan in
// descriptor-index.ts. The helper krg-user-files does the reading, so the main thread stays responsive.
import { textOf } from '../../../proto/byte-text';
import { refusal, type Refusal } from '../../../proto/errors';
import type { ProcFd } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import type { UserFiles } from '../../platform/native/user-files';

// About 45,000 sockets. The limit bounds the time that one user can add to the downtime of other users' trees.
const MAX_USER_BYTES = 1 << 20;

/** The reader for one scan. Each user has a limit on the total size of the lists. */
export class LongDescriptorLists {
  private readonly bytesByUser = new Map<number, number>();

  constructor(private readonly files: Pick<UserFiles, 'procMemory'>) {}

  /**
   * Returns all descriptors of a process, or the refusal for the trees of the process's user. The list of an
   * exited process is empty. A newline in a path appears as a question mark.
   */
  async read(process: NodeProcess): Promise<Pick<ProcFd, 'fd' | 'link'>[] | Refusal> {
    const user = chargedUidOf(process.uid);
    const usedBytes = this.bytesByUser.get(user) ?? 0;
    const maxBytes = MAX_USER_BYTES - usedBytes;
    if (maxBytes <= 0) return refusal('too-much-to-inspect');
    const [text] = await this.files.procMemory.read('fd', [process], maxBytes);
    if (text === undefined) return refusal('other-process-unreadable', { pid: process.pid });
    this.bytesByUser.set(user, usedBytes + text.length);
    if (text.length > maxBytes) return refusal('too-much-to-inspect');
    const lines = textOf(text).matchAll(/(\d+)\t([^\n]*)\n/g);
    return Array.from(lines, ([, fd, link = '']) => ({ fd: Number(fd), link }));
  }
}
