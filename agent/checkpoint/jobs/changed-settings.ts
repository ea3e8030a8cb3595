// Keeps the changes that `krgcapset`, `krgadm allow` and `krgadm deny` make to a job's root process after a
// checkpoint. A checkpoint contains the capability record (capability-cgroup.ts) from the time of its dump, so a
// restart would otherwise undo a lock or a node set.
import { existsSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { decodeSets, withRecordChanges } from '../../../proto/capability-cgroup';
import { replaceFileDurably } from '../../platform/daemon/replace-file';

const SETTINGS_FILE = 'settings.json';
// More records than a node creates while one report is in transit. A larger lag means that the agent has restarted.
const MAX_SERIAL_LAG = 100_000;

/** States that the job's root process got the capability `record` after the checkpoints up to `version`. */
export interface ChangedSettings {
  readonly record: string;
  readonly version: number;
}

/** A capability record, and the generation of the tree when the record reached the home node. */
export interface ReportedRecord {
  readonly record: string;
  readonly generation: number | undefined;
}

/**
 * Returns whether `report` is older than `stored`. The reports of concurrent commands can overtake each other. The
 * node that runs a process numbers the records consecutively, but each agent starts at another serial.
 */
export function isOutdated(report: ReportedRecord, stored: ReportedRecord | undefined): boolean {
  if (stored === undefined || stored.generation !== report.generation) return false;
  const lag = (decodeSets(stored.record)?.serial ?? 0) - (decodeSets(report.record)?.serial ?? 0);
  return lag > 0 && lag <= MAX_SERIAL_LAG;
}

/**
 * Durably replaces the changed settings in a job's directory. The caller must serialize the calls for one job.
 * Rejects on a disk error.
 */
export function writeChangedSettings(jobDirectory: string, settings: ChangedSettings): Promise<void> {
  return replaceFileDurably(join(jobDirectory, SETTINGS_FILE), JSON.stringify(settings));
}

/**
 * Returns the capability record with which a job's root process restarts from a checkpoint.
 *
 * @param stored the process's PID, and its record in the checkpoint
 * @throws if the changed settings are unreadable
 */
export function recordForRestart(
  jobDirectory: string,
  checkpointDirectory: string,
  stored: { readonly pid: number; readonly capabilities: string },
): string {
  const path = join(jobDirectory, SETTINGS_FILE);
  if (!existsSync(path)) return stored.capabilities;
  const { record, version } = JSON.parse(readFileSync(path, 'utf8')) as ChangedSettings;
  // A manual checkpoint and the images with which the job left home are elsewhere, and always count as older.
  const isPeriodic = checkpointDirectory.startsWith(`${jobDirectory}/`);
  if (isPeriodic && Number(basename(checkpointDirectory).slice('v'.length)) > version)
    return stored.capabilities;
  // The seccomp filter is part of the images, and not a setting.
  return withRecordChanges(record, stored.pid, {
    filtered: decodeSets(stored.capabilities)?.filtered ?? false,
  });
}
