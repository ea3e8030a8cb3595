// Limits how many requests on view.sock the agent works on for one user. A request outlives its connection, so the
// limit on connections does not bound the work that a user has queued in front of other users.
import type { Socket } from 'node:net';

export const MAX_RUNNING_REQUESTS = 8;

interface UserRequests {
  runningCount: number;
  /** Each function hands a slot to a waiting request, oldest first. */
  readonly waiting: Set<() => void>;
}

export class RequestSlots {
  private readonly byUid = new Map<number, UserRequests>();

  /** Runs `work` once the user has a free slot. Rejects without running `work` if `socket` closes before that. */
  async run<T>(uid: number, socket: Socket, work: () => Promise<T>): Promise<T> {
    const user = this.byUid.get(uid) ?? { runningCount: 0, waiting: new Set() };
    this.byUid.set(uid, user);
    if (user.runningCount < MAX_RUNNING_REQUESTS) user.runningCount++;
    else await awaitSlot(user, socket);
    try {
      return await work();
    } finally {
      const [next] = user.waiting;
      if (next !== undefined) next();
      else if (--user.runningCount === 0) this.byUid.delete(uid);
    }
  }
}

function awaitSlot({ waiting }: UserRequests, socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    const abandon = (): void => {
      waiting.delete(start);
      reject(new Error('the client has disconnected'));
    };
    const start = (): void => {
      waiting.delete(start);
      socket.off('close', abandon);
      resolve();
    };
    if (socket.destroyed) return abandon();
    waiting.add(start);
    socket.once('close', abandon);
  });
}
