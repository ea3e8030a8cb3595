// Lists the kernel objects that processes can communicate through, but whose /proc/PID/fd link does not
// identify the object. CRIU would give a migrated tree a private copy of such an object, so the preflight
// refuses a tree that shares one with an outside process. Only kcmp(2) can detect the sharing. No I/O.
//
// Epoll instances are omitted on purpose. Most workers that a server forks without exec inherit an unused
// instance, and a copy still reports the events of the same descriptors. A signalfd needs no check either,
// because each reader receives only its own signals.

const DESCRIPTIONS_BY_LINK: ReadonlyMap<string, string> = new Map([
  ['anon_inode:[eventfd]', 'an eventfd'],
  ['anon_inode:[timerfd]', 'a timerfd'],
  ['anon_inode:inotify', 'an inotify instance'],
  ['anon_inode:[inotify]', 'an inotify instance'],
  ['/dev/ptmx', 'a pty master'],
  ['/dev/pts/ptmx', 'a pty master'],
]);

/** Returns a phrase for messages, such as "an eventfd", or undefined if `link` is no such object. */
export function describeUnnamedObject(link: string): string | undefined {
  return DESCRIPTIONS_BY_LINK.get(link);
}
