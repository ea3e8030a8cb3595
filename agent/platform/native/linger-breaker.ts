// Loads the addon that interrupts a thread of the agent if a user's lingering socket blocks the thread
// (native/linger-breaker/addon.c).
import { join } from 'node:path';

/**
 * Starts the addon's threads, which last as long as the process. The addon installs a handler for SIGURG.
 *
 * @throws if the addon cannot be loaded, or its threads cannot be started
 */
export function startLingerBreaker(nativeDirectory: string): void {
  process.dlopen({ exports: {} }, join(nativeDirectory, 'krg-linger-breaker.node'));
}
