// Ends the idle helpers that an agent with another helper protocol has left running, so that this agent adopts none
// of them. The state afterward resembles that after a reboot.
import fs, { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import {
  hasCurrentHelpers,
  HELPER_PROTOCOL_FILE,
  whyUpgradeLosesProcesses,
} from '../../proto/dependent-processes';
import { RefusalError } from '../../proto/errors';
import { HELPER_PROTOCOL } from '../../proto/protocol-versions';
import type { Config } from '../platform/config/config';
import { replaceFile } from '../platform/daemon/replace-file';
import { findGuestInit } from '../platform/linux/guest-namespace';
import { killProcess } from '../platform/linux/proc/process-ref';
import { isZombie, readStat } from '../platform/linux/proc/proc';

const EXIT_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 20;

/**
 * Call with the instance lock, before anything else changes the node.
 *
 * @throws {RefusalError} if processes still depend on the other helpers
 */
export async function retireOtherHelpers({ run, state }: Config['paths']): Promise<void> {
  if (hasCurrentHelpers(fs, state)) return;
  const refusal = whyUpgradeLosesProcesses(fs, state);
  if (refusal !== undefined) throw new RefusalError(refusal);
  // All sandboxes end with the guest namespace.
  const init = findGuestInit(run);
  if (init !== undefined) {
    killProcess(init);
    const deadlineMs = performance.now() + EXIT_TIMEOUT_MS;
    const isRunning = (stat = readStat(init.outerPid)): boolean =>
      stat?.startTicks === init.startTicks && !isZombie(stat);
    while (isRunning() && performance.now() < deadlineMs) await pause(POLL_INTERVAL_MS);
    rmSync(join(run, 'guest.pid'), { force: true });
  }
  // Recovery kills the file servers and network proxies that have no record (migration/recovery/leftovers.ts).
  for (const records of ['file-servers', 'proxies'])
    rmSync(join(state, records), { recursive: true, force: true });
  replaceFile(join(state, HELPER_PROTOCOL_FILE), `${HELPER_PROTOCOL}\n`);
}
