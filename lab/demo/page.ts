// krgview beside the demo: the same loops in a browser. It costs nothing worth mentioning while nobody looks.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { treeFile } from '../layout';
import { socketOf, type Lab } from '../state';

const START_TIMEOUT_MS = 5_000;

export interface DemoPage {
  /** Opens once, within a minute; undefined: there is none. */
  readonly address: string | undefined;
  readonly end: () => void;
}

/** Serves the page until `end`, as the user who runs the demo. */
export async function servePage(lab: Lab): Promise<DemoPage> {
  const env = { ...process.env, KRG_SOCKET: socketOf(lab) };
  const krgview = spawn(treeFile('bin/krgview'), ['--no-browser'], {
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  krgview.on('error', () => undefined); // then there is no address
  const lines = createInterface({ input: krgview.stdout });
  const first = once(lines, 'line').then(([line]) => String(line));
  const ended = once(lines, 'close').then(() => undefined);
  const address = await Promise.race([first, ended, pause(START_TIMEOUT_MS, undefined, { ref: false })]);
  return { address, end: () => void krgview.kill('SIGINT') };
}
