// Gives tests direct access to the addon in native/services/proc-reader/addon.c.
import { join } from 'node:path';
import type { AddonRead } from '../../agent/platform/linux/proc/exec-locked-entries';
import { NATIVE_DIRECTORY } from './cluster-port';

/** Loads the addon, and returns its only function. */
export function loadReadFunction(): AddonRead {
  const module = { exports: {} };
  process.dlopen(module, join(NATIVE_DIRECTORY, 'krg-proc-reader.node'));
  return module.exports as AddonRead;
}
