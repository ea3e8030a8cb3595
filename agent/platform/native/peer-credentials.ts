// The identity of a local client of the agent, and the limit on concurrent connections per user.
// socket-listener.ts applies the limit. Does no I/O.
import type { Refusal } from '../../../proto/errors';
import type { Access } from '../linux/proc/confinement';

/**
 * The credentials of a connection's peer, from SO_PEERCRED: the effective user and group, and the PID in the
 * agent's namespace. The PID is 0 for a peer outside that namespace.
 */
export interface Caller {
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
  /** The user's name, for other nodes to compare with their accounts. */
  readonly userName?: string;
}

/** The group with which krg's programs connect and listen as root. Must match native/base/io/root-socket.h. */
export const CONTROL_GID = 65_528;

/** Whether the peer is root with the capability to change its group, unlike a confined service with UID 0. */
export function isRootPeer({ uid, gid }: Caller): boolean {
  return uid === 0 && gid === CONTROL_GID;
}

/** A peer as krg-listener reports it. */
export interface Peer extends Caller {
  /** The start time of the connecting process in clock ticks. -1 if the process had already exited. */
  readonly startTicks: number;
  /**
   * The inode number of the process's directory in /proc, to detect a reused PID. The start time is not enough,
   * because a user can arrange that another process gets the PID within the same tick.
   */
  readonly procInode: number;
}

/** The caller behind a connection to one of the agent's sockets (agent/migration/trees/caller-check.ts). */
export interface LocalCaller extends Caller {
  /** The user whose limits apply: normally `uid`, but the owner for a subordinate UID. */
  readonly limitsUid: number;
  /** Returns the reason to refuse a request that needs `access`, or undefined to serve the request. */
  whyDenied(access: Access): Promise<Refusal | undefined>;
  /** Updates `userName`, which is "-" at first. Returns a refusal if the lookup fails. */
  refreshUserName?(): Promise<Refusal | undefined>;
}

/** Returns a caller that is exempt from the check of local callers. */
export function uncheckedCaller(caller: Caller): LocalCaller {
  return { ...caller, limitsUid: caller.uid, whyDenied: () => Promise.resolve(undefined) };
}

// krgrun holds one connection while its program is being launched. More concurrent connections than this
// indicate a bug or abuse.
export const MAX_CONNECTIONS_PER_USER = 64;
export const MAX_ROOT_CONNECTIONS = 1024; // an administrator's script may launch hundreds of programs at once
// This many connections beyond the limit get an error message. Further connections are closed silently.
const MAX_EXPLAINED_REJECTIONS = 16;

export type Admission = 'accept' | 'reject' | 'drop';

/** Counts the open connections of each user. */
export class ConnectionCounter {
  private readonly counts = new Map<number, number>();

  /**
   * Counts a new connection and decides whether to admit it. Call `release` when the connection closes, even
   * if it was rejected or dropped.
   */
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

  /** Returns the error message for a rejected connection. */
  static limitMessage({ uid }: Pick<Caller, 'uid'>): string {
    return `user ${uid} has ${connectionLimitOf(uid)} connections to this node's agent, which is the limit per user`;
  }
}

function connectionLimitOf(uid: number): number {
  return uid === 0 ? MAX_ROOT_CONNECTIONS : MAX_CONNECTIONS_PER_USER;
}
