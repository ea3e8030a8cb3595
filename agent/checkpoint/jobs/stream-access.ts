// Admits `krgadm attach` to the streams of a restarted job. krg-job-streams cannot tell whether its client is
// confined, so only root can reach its socket. A caller that has passed the agent's check of local callers gets
// a hard link to the socket, which has a secret name and expires.
import { randomUUID } from 'node:crypto';
import { linkSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { AttachReply } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { attempt } from '../../platform/linux/proc/proc';
import { jobsRunDirectory } from './auto-restart';

const LINK_DIRECTORY = 'attach';
const LINK_LIFETIME_MS = 30_000;

/** The latest link to each socket, by the socket's path. */
const links = new Map<string, { readonly path: string; readonly timer: NodeJS.Timeout }>();

/**
 * Serves the Attach RPC for the user `uid`. If several of the user's jobs have had the PID, selects the job that
 * has restarted last, because the other jobs have ended. Revokes the job's previous link.
 */
export function grantStreamAccess(runDirectory: string, pid: number, uid: number): AttachReply {
  const sockets = listSockets(jobsRunDirectory(runDirectory), pid);
  if (sockets.length === 0) return { refusal: refusal('job-has-no-streams') };
  const socket = sockets.find((path) => uid === 0 || basename(path).startsWith(`${pid}.${uid}.`));
  if (socket === undefined) return { refusal: refusal('job-of-other-user') };
  revoke(socket);
  const directory = join(runDirectory, LINK_DIRECTORY);
  const path = join(directory, randomUUID());
  mkdirSync(directory, { recursive: true, mode: 0o711 }); // users can neither list nor watch the directory
  linkSync(socket, path);
  links.set(socket, { path, timer: setTimeout(() => revoke(socket), LINK_LIFETIME_MS).unref() });
  return { socket: path };
}

// Returns the sockets of all users' jobs that have had the PID, newest first.
function listSockets(directory: string, pid: number): string[] {
  const createdMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  return (attempt(() => readdirSync(directory)) ?? [])
    .filter((name) => name.startsWith(`${pid}.`))
    .map((name) => join(directory, name))
    .sort((left, right) => createdMs(right) - createdMs(left));
}

/** Removes the links that an earlier agent has granted, and that would never expire. Call at startup. */
export function revokeStaleStreamAccess(runDirectory: string): void {
  rmSync(join(runDirectory, LINK_DIRECTORY), { recursive: true, force: true });
}

function revoke(socket: string): void {
  const link = links.get(socket);
  if (link === undefined) return;
  links.delete(socket);
  clearTimeout(link.timer);
  rmSync(link.path, { force: true });
}
