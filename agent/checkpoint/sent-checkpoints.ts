// What programs that run here were when they were last saved to the disk of their home: hashes of their memory, so that
// the next save has only what has changed since.
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { makePrivateDirectory, removePrivateDirectory } from '../platform/daemon/private-directory';
import { roundDirectory } from '../platform/criu/pre-dump-rounds';
import type { AgentContext } from '../context';

const FIRST_ROUND = 1;
const RETAINED_FILE_PATTERN = /^(hashes-\d+|pagemap-\d+\.img)$/;

export class SentCheckpoints {
  private readonly tokens = new Map<number, string>(); // by PID, of the transfer by which it went

  constructor(private readonly agent: Pick<AgentContext, 'guests' | 'config'>) {
    agent.guests.on('changed', () => this.pruneDepartedGuests());
  }

  /** Puts what is known among images that are to be made, if it was sent by `token`. Resolves as `linkEarlier` does. */
  async useAsBase(pid: number, token: string, images: string): Promise<number> {
    const hasMatchingBase = token !== '' && this.tokens.get(pid) === token;
    this.tokens.delete(pid);
    if (!hasMatchingBase) return 0;
    await rename(this.directoryOf(pid), roundDirectory(images, FIRST_ROUND));
    return FIRST_ROUND;
  }

  /** The home has these images. */
  async retainHashes(pid: number, token: string, images: string): Promise<void> {
    const directory = this.directoryOf(pid);
    removePrivateDirectory(directory);
    makePrivateDirectory(directory);
    for (const name of await readdir(images))
      if (RETAINED_FILE_PATTERN.test(name)) await rename(join(images, name), join(directory, name));
    this.tokens.set(pid, token);
  }

  private pruneDepartedGuests(): void {
    for (const pid of this.tokens.keys())
      if (this.agent.guests.get(pid) === undefined) {
        this.tokens.delete(pid);
        removePrivateDirectory(this.directoryOf(pid));
      }
  }

  // The next agent removes it.
  private directoryOf(pid: number): string {
    return join(this.agent.config.paths.run, 'images', `${pid}.sent.out`);
  }
}
