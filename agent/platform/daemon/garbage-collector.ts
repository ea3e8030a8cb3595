// Forces V8 to collect garbage, which Node.js offers only behind a command-line flag.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

type Collect = (options?: { type: 'minor' }) => void;

let collect: Collect | undefined;

/** Collects the young generation (`minor`, about a millisecond) or the whole heap. Blocks the thread. */
export function collectGarbage(scope: 'minor' | 'full'): void {
  if (collect === undefined) setFlagsFromString('--expose-gc');
  collect ??= runInNewContext('gc') as Collect;
  if (scope === 'minor') collect({ type: 'minor' });
  else collect();
}
