// The checks of an incoming process tree that only a workstation makes: the memory cap of the guests, and
// whether idle priority can restrain the tree. See docs/admin/workstations.md.
import type { PrepareRequest__Output, Refusal, TreeDescription__Output } from '../../../proto';
import { cannotAccept } from '../../../proto/errors';
import { homeOf } from '../../../proto/pid';
import { whyOverGuestCap } from '../../../scheduler/rules/owner';
import type { SchedulerState } from '../../../scheduler/state/state';
import type { Config } from '../../platform/config/config';
import { mustRunIdle, whyNotIdle } from '../../platform/linux/idle-priority';
import { decodeControl } from '../../platform/wire/control';

/** Returns why a workstation does not accept a tree, or undefined. Runs before the source freezes the tree. */
export function checkWorkstation(
  config: Config,
  { localLoad: { sample } }: SchedulerState,
  { files, program }: Pick<PrepareRequest__Output, 'files' | 'program'>,
  description: TreeDescription__Output,
): Refusal | undefined {
  const { id, name } = config.node;
  const pid = description.tree?.pid ?? 0;
  if (!mustRunIdle(config, pid, files?.home || undefined)) return undefined;
  const admissibleBytes = homeOf(pid) === id ? undefined : sample?.admissibleGuestBytes;
  const reason =
    whyRealTime(description, program) ?? whyOverGuestCap(name, admissibleBytes, description.rssBytes);
  return reason && cannotAccept(name, pid, reason);
}

/**
 * Returns a refusal if the tree could escape idle priority. The policies of a migrating tree are known only
 * after the dump, so the restore repeats this check.
 *
 * @param program the launch specification of a remote exec; empty or undefined for a migration
 */
export function whyRealTime(
  { hardLimits, scheduling }: TreeDescription__Output,
  program: Buffer | undefined,
): Refusal | undefined {
  const threads =
    program === undefined || program.length === 0
      ? scheduling
      : [decodeControl('LaunchSpecification', program).privileged.resources];
  return whyNotIdle(
    hardLimits,
    threads.map(({ policy }) => policy),
  );
}
