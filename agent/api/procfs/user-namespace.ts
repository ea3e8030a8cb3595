// User namespaces in which a user has the cluster's /proc in place of the node's (native/proc-view/mounts.c). All
// users have their numbers in one, so that ps can show them.
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import type { Caller } from '../../platform/native/peer-credentials';
import { attempt, readProcLink } from '../../platform/linux/proc/proc';

// from here on users are nobody's: Linux leaves them alone, since old programs take them for negative
const FIRST_UNUSED_ID = 2 ** 31;
const MAX_MAPPED_IDS = FIRST_UNUSED_ID - 1; // the last number of 32 bits means "none"
const EPERM = 1;
const EINVAL = 22;

/**
 * The map in which `id` is itself and every other number somebody who owns nothing. Undefined where that
 * cannot be. Pure.
 */
export function buildIdMap(id: number): string | undefined {
  if (id >= MAX_MAPPED_IDS) return undefined;
  const lowerRange = id > 0 ? `0 ${FIRST_UNUSED_ID} ${id}\n` : '';
  const upperRange =
    id + 1 < MAX_MAPPED_IDS ? `${id + 1} ${FIRST_UNUSED_ID + id + 1} ${MAX_MAPPED_IDS - id - 1}\n` : '';
  return `${lowerRange}${id} ${id} 1\n${upperRange}`;
}

/** Gives the namespace that this caller has just made its users and groups. Returns an errno, 0: done. */
export function writeIdMaps({ uid, gid, pid }: Caller): number {
  const users = buildIdMap(uid);
  const groups = buildIdMap(gid);
  if (users === undefined || groups === undefined || uid === 0) return EINVAL;
  return (
    attempt(() => {
      // What is opened stays that of the process of now; only then it is looked whose that is.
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
