// krgadm attach: joins a terminal, or files, to the streams of a job that was begun again after a start of its machine.
import { spawnSync } from 'node:child_process';
import { constants } from 'node:os';
import { dirname, join } from 'node:path';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { socketPath } from '../connection';

const PROGRAM = join(__dirname, '../../../../native/build/krg-job-streams');

/** Resolves with the exit status of the job, or 0 when its user leaves it running. */
export async function attach(text: string, terminal: Terminal): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  const streams = join(dirname(socketPath()), 'jobs', String(pid.value));
  const { status, signal, error } = spawnSync(PROGRAM, ['attach', streams], { stdio: 'inherit' });
  if (error !== undefined) throw error;
  return status ?? 128 + (signal === null ? 0 : constants.signals[signal]);
}
