// Runs krgview alongside the load-balancing demo, so that the demo's busy loops (loops.ts) can be watched in
// a browser. The overhead is negligible while no browser is connected.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { treeFile } from '../layout';

const START_TIMEOUT_MS = 30_000;

export interface DemoPage {
  /** The page's URL, which can be opened once, within a minute. Undefined if krgview did not start. */
  readonly address: string | undefined;
  readonly end: () => void;
}

/** Starts krgview as the user who runs the demo. krgview serves the page until `end` is called. */
export async function servePage(socket: string): Promise<DemoPage> {
  const env = { ...process.env, KRG_SOCKET: socket };
  const krgview = spawn(treeFile('bin/krgview'), ['--no-browser'], {
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  krgview.on('error', () => undefined); // a failed spawn leaves `address` undefined
  const lines = createInterface({ input: krgview.stdout });
  const first = once(lines, 'line').then(([line]) => String(line));
  const ended = once(lines, 'close').then(() => undefined);
  const address = await Promise.race([first, ended, pause(START_TIMEOUT_MS, undefined, { ref: false })]);
  return { address, end: () => void krgview.kill('SIGINT') };
}
