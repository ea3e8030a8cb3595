// Writes the ID maps for krg-proc-view (native/proc-view/mounts.c). An unprivileged user needs a user
// namespace to mount the cluster-wide /proc over the node's /proc. Every UID must be valid in that namespace
// so that ps can show other users' processes, and only root (the agent) can write such a map.
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import type { Caller } from '../../platform/native/peer-credentials';
import { attempt, readProcLink } from '../../platform/linux/proc/proc';

// IDs from this value upward belong to no user. Linux systems avoid them because old programs treat them as
// negative.
const FIRST_UNUSED_ID = 2 ** 31;
const MAX_MAPPED_IDS = FIRST_UNUSED_ID - 1; // keeps the mapped IDs below 2^32 - 1, which means "no ID"
const EPERM = 1;
const EINVAL = 22;

/**
 * Builds the text of a uid_map or gid_map in which `id` maps to itself, and every other ID below
 * MAX_MAPPED_IDS maps to an unused ID that owns nothing.
 *
 * @returns undefined if `id` is too large for such a map
 */
export function buildIdMap(id: number): string | undefined {
  if (id >= MAX_MAPPED_IDS) return undefined;
  const lowerRange = id > 0 ? `0 ${FIRST_UNUSED_ID} ${id}\n` : '';
  const upperRange =
    id + 1 < MAX_MAPPED_IDS ? `${id + 1} ${FIRST_UNUSED_ID + id + 1} ${MAX_MAPPED_IDS - id - 1}\n` : '';
  return `${lowerRange}${id} ${id} 1\n${upperRange}`;
}

/**
 * Writes the UID and GID maps of the user namespace that the caller has just created.
 *
 * @returns 0 on success, or an errno
 */
export function writeIdMaps({ uid, gid, pid }: Caller): number {
  const users = buildIdMap(uid);
  const groups = buildIdMap(gid);
  if (users === undefined || groups === undefined || uid === 0) return EINVAL;
  return (
    attempt(() => {
      // Open the files first and check the process afterwards. The descriptors stay bound to the process that
      // had the PID when they were opened, so PID reuse cannot redirect the writes.
      const files: number[] = [];
      const texts = { uid_map: users, setgroups: 'deny', gid_map: groups };
      try {
        for (const name of Object.keys(texts)) files.push(openSync(`/proc/${pid}/${name}`, 'w'));
        if (!isCallersNewNamespace(uid, pid)) return EPERM;
        Object.values(texts).forEach((text, index) => writeSync(files[index] ?? -1, text));
        return 0;
      } finally {
        files.forEach((file) => closeSync(file));
      }
    }) ?? EPERM
  );
}

function isCallersNewNamespace(uid: number, pid: number): boolean {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1');
  const hasCallerUid = new RegExp(`^Uid:\\t${uid}\\t${uid}\\t${uid}\\t`, 'm').test(status);
  return (
    hasCallerUid &&
    readFileSync(`/proc/${pid}/uid_map`, 'latin1') === '' &&
    readProcLink(pid, 'ns/user') !== readProcLink('self', 'ns/user')
  );
}
