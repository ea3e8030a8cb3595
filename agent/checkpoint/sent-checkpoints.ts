// Runs on a remote node, and keeps the page hashes of the last checkpoint that each guest (a migrated process
// tree) sent to its home node. The next checkpoint then needs to send only the memory that has changed.
// The earlier checkpoint is called the base, and is identified by the token of its transfer. krg-precopy
// reads the base's hashes from a numbered subdirectory (a "round") of the images directory.
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { makePrivateDirectory, removePrivateDirectory } from '../platform/daemon/private-directory';
import { roundDirectory } from '../platform/criu/pre-dump-rounds';
import type { AgentContext } from '../context';

const FIRST_ROUND = 1;
const RETAINED_FILE_PATTERN = /^(hashes-\d+|pagemap-\d+\.img)$/;

export class SentCheckpoints {
  private readonly tokens = new Map<number, string>(); // by PID: the token of the last transfer

  constructor(private readonly agent: Pick<AgentContext, 'guests' | 'config'>) {
    agent.guests.on('changed', () => this.pruneDepartedGuests());
  }

  /**
   * Moves the retained hashes into the new images directory, if they belong to the transfer `token`.
   *
   * @returns the round number of the base, or 0 if there is no usable base
   */
  async useAsBase(pid: number, token: string, images: string): Promise<number> {
    const hasMatchingBase = token !== '' && this.tokens.get(pid) === token;
    this.tokens.delete(pid);
    if (!hasMatchingBase) {
      removePrivateDirectory(this.directoryOf(pid));
      return 0;
    }
    await rename(this.directoryOf(pid), roundDirectory(images, FIRST_ROUND));
    return FIRST_ROUND;
  }

  /** Keeps the page hashes of images that the home node has received. */
  async retainHashes(pid: number, token: string, images: string): Promise<void> {
    const directory = this.directoryOf(pid);
    removePrivateDirectory(directory);
    makePrivateDirectory(directory);
    for (const name of await readdir(images))
      if (RETAINED_FILE_PATTERN.test(name)) await rename(join(images, name), join(directory, name));
    this.tokens.set(pid, token);
    this.pruneDepartedGuests(); // the guest may have ended during the transfer
  }

  private pruneDepartedGuests(): void {
    for (const pid of this.tokens.keys())
      if (this.agent.guests.get(pid) === undefined) {
        this.tokens.delete(pid);
        removePrivateDirectory(this.directoryOf(pid));
      }
  }

  // If the agent exits, the next agent removes this directory.
  private directoryOf(pid: number): string {
    return join(this.agent.config.paths.run, 'images', `${pid}.sent.out`);
  }
}
