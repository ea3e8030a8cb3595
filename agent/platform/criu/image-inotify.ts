// Preserves IN_ONESHOT and IN_EXCL_UNLINK of inotify watches. CRIU dumps both flags, but removes them from the mask
// during the restore. This module appends the flags to each watch's number, and marks the instance.
// native/migration/preload/inotify-flags.c reverses the encoding.
import { changeEntries, changeField, changeImage, messagesAt, numberIn, withFields } from './image-format';

const FILE_INOTIFY = 13; // file_entry of images/fdinfo.proto
const INSTANCE = { flags: 2, watch: 5 } as const; // inotify_file_entry of images/fsnotify.proto
const WATCH = { mask: 3, number: 6 } as const; // inotify_wd_entry
const IN_ONESHOT = 0x8000_0000;
const IN_EXCL_UNLINK = 0x0400_0000;
// IN_ACCESS, IN_CLOSE and IN_OPEN. A migration causes these events itself, and would use up a one-shot watch.
const MIGRATION_EVENTS = 0x39;
const ENCODED_MARKER = 1 << 30; // not a flag of open(2)
const FLAG_BITS = 2;
const MAX_WATCH_NUMBER = 0x7fff_ffff >> FLAG_BITS;

/** Encodes the watches of each inotify instance in a dump that uses one of the two flags. */
export function encodeWatchFlags(directory: string): void {
  changeImage(directory, 'files.img', (image) =>
    changeEntries(image, (file) => changeField(file, FILE_INOTIFY, withEncodedWatches)),
  );
}

// The flags take the low bits, because CRIU must add the watches in the order of their real numbers.
function withEncodedWatches(instance: Buffer): Buffer {
  const watches = messagesAt(instance, [INSTANCE.watch]);
  if (watches.every((watch) => flagBitsOf(watch) === 0)) return instance;
  if (watches.some((watch) => numberOf(watch) > MAX_WATCH_NUMBER)) return instance;
  const flags = (numberIn(instance, INSTANCE.flags) ?? 0) | ENCODED_MARKER;
  return changeField(withFields(instance, new Map([[INSTANCE.flags, flags]])), INSTANCE.watch, (watch) =>
    withFields(watch, new Map([[WATCH.number, (numberOf(watch) << FLAG_BITS) | flagBitsOf(watch)]])),
  );
}

function numberOf(watch: Buffer): number {
  return numberIn(watch, WATCH.number) ?? 0;
}

function flagBitsOf(watch: Buffer): number {
  const mask = numberIn(watch, WATCH.mask) ?? 0;
  const keepsOneShot = (mask & IN_ONESHOT) !== 0 && (mask & MIGRATION_EVENTS) === 0;
  return (keepsOneShot ? 1 : 0) | ((mask & IN_EXCL_UNLINK) === 0 ? 0 : 2);
}
