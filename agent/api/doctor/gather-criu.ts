// Gathers the facts about CRIU for `krgadm doctor`, with the same checks that the agent runs at startup.
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Config } from '../../platform/config/config';
import { CriuHealth } from '../../platform/criu/health';
import { ptraceRefusalReason } from '../../platform/criu/kernel-settings';
import { runSelfTest } from '../../platform/criu/self-test';
import { testedCriuRange } from '../../platform/daemon/version';
import { Cgroups } from '../../platform/linux/cgroups';
import { findCgroup2Mount } from '../../platform/linux/proc/proc';
import type { MachineFacts } from './facts';

/** The directory of the C programs, relative to dist/agent/api/doctor. */
export const NATIVE_DIRECTORY = join(__dirname, '../../../../native/build');

/**
 * Checks CRIU's version, and reports the self-test that the agent has passed. Without such a result, the
 * self-test runs now if `canSelfTest` is true.
 */
export async function gatherCriu(
  { criu, paths }: Pick<Config, 'criu' | 'paths'>,
  canSelfTest: boolean,
): Promise<MachineFacts['criu']> {
  const { command } = criu;
  const range = testedCriuRange();
  let isSelfTested = true;
  const health = new CriuHealth({
    settings: criu,
    range,
    nativeDirectory: NATIVE_DIRECTORY,
    cacheFile: join(paths.run, 'criu-self-test'),
    isCacheReadOnly: true,
    journal: { add: () => undefined },
    selfTest: () => {
      isSelfTested = canSelfTest && findCgroup2Mount() !== undefined;
      return isSelfTested ? selfTestBesideAgent(command, paths.run) : Promise.resolve(undefined);
    },
    onChange: () => undefined,
  });
  const { version, obstacle } = await health.check();
  return { command, version, range, isSelfTested, problem: ptraceRefusalReason(false) ?? obstacle };
}

// Uses a directory and a cgroup of its own, because the agent may be running its self-test at the same time.
// Root restores the images in the directory, so it must not be in /tmp, which a confined service with UID 0 may write.
async function selfTestBesideAgent(command: string, runDirectory: string): Promise<string | undefined> {
  const parent = mkdtempSync(
    join([runDirectory, dirname(runDirectory)].find(existsSync) ?? '/run', 'krg-doctor-'),
  );
  try {
    return await runSelfTest({
      command,
      nativeDirectory: NATIVE_DIRECTORY,
      directory: join(parent, 'self-test'),
      cgroups: new Cgroups(),
      cgroup: `self-test.${process.pid}`,
    });
  } finally {
    rmSync(parent, { recursive: true, force: true });
  }
}
