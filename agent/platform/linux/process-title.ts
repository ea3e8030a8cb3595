// Sets the name under which the agent appears in ps, top and pgrep, which would otherwise be "node-MainThread".
import { readdirSync, writeFileSync } from 'node:fs';

/** Sets the command line of this process to `name` and `args`, and the name of all its threads to `name`. */
export function setProcessTitle(name: string, args: readonly string[]): void {
  process.title = [name, ...args].join(' '); // also sets the main thread's name to the first 15 characters
  try {
    for (const thread of readdirSync('/proc/self/task'))
      writeFileSync(`/proc/self/task/${thread}/comm`, name);
  } catch {
    // A rootless agent also runs on systems without /proc.
  }
}
