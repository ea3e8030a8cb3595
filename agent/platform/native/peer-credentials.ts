// Who has a connection to this agent from its own node, and how many each user may have at a time. Pure but
// for its count.

/**
 * Whoever made a connection, as the kernel says (SO_PEERCRED): effective user and group, and the PID in the
 * agent's namespace (0: not in it).
 */
export interface Caller {
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
}

// krgrun holds one while its program is born; more at once is a mistake, or ill will
export const MAX_CONNECTIONS_PER_USER = 64;
export const MAX_ROOT_CONNECTIONS = 1024; // a script of the administrator's that starts hundreds of programs at once
const MAX_EXPLAINED_REJECTIONS = 16; // connections above it that are answered why; more are closed without a word

export type Admission = 'accept' | 'reject' | 'drop';

export class ConnectionCounter {
  private readonly counts = new Map<number, number>();

  /** Counts a connection in, whatever the answer: it has to leave again. */
  acquire({ uid }: Pick<Caller, 'uid'>): Admission {
    const count = (this.counts.get(uid) ?? 0) + 1;
    const limit = connectionLimitOf(uid);
    this.counts.set(uid, count);
    if (count <= limit) return 'accept';
    return count <= limit + MAX_EXPLAINED_REJECTIONS ? 'reject' : 'drop';
  }

  release({ uid }: Pick<Caller, 'uid'>): void {
    const count = (this.counts.get(uid) ?? 0) - 1;
    if (count > 0) this.counts.set(uid, count);
    else this.counts.delete(uid);
  }

  /** What whoever has too many is told. */
  static limitMessage({ uid }: Pick<Caller, 'uid'>): string {
    return `user ${uid} has ${connectionLimitOf(uid)} connections to this node's agent, which is the limit per user`;
  }
}

function connectionLimitOf(uid: number): number {
  return uid === 0 ? MAX_ROOT_CONNECTIONS : MAX_CONNECTIONS_PER_USER;
}
