// Keeps a root process that handles private keys or join tokens from writing a core dump. A confined service with
// UID 0 and no capabilities can raise RLIMIT_CORE of such a process, send SIGABRT, and read the dump.

/**
 * Makes the calling process non-dumpable, if it runs as root. Programs that the process executes are not affected. Does
 * nothing if krg's C programs are not built, because only a rootless cluster works without them.
 */
export function disableCoreDumps(ownProcess: NodeJS.Process, nativeDirectory: string): void {
  if (ownProcess.geteuid?.() !== 0) return;
  try {
    ownProcess.dlopen({ exports: {} }, `${nativeDirectory}/krg-core-blocker.node`);
  } catch (error) {
    if (!String(error).includes('No such file or directory')) throw error; // dlopen(3) reports no errno
  }
}
