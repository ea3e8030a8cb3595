// `krgadm attach`: connects the caller's terminal, or redirected files, to the standard streams of a job that
// was restarted from a checkpoint after its home node rebooted.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, join } from 'node:path';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { explainAbsentAgent, socketPath } from '../connection';

const PROGRAM = join(__dirname, '../../../../native/build/krg-job-streams');

/**
 * Attaches to the job with the PID in `text`. Resolves to the job's exit status, or to 0 if the user detaches
 * and leaves the job running.
 */
export async function attach(text: string, terminal: Terminal): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  const streams = join(dirname(socketPath()), 'jobs', String(pid.value));
  if (!existsSync(streams) && !existsSync(socketPath()))
    return reportRefusal(explainAbsentAgent(socketPath()).error, terminal);
  const { status, signal, error } = spawnSync(PROGRAM, ['attach', streams], { stdio: 'inherit' });
  if (error !== undefined) throw error;
  return status ?? 128 + (signal === null ? 0 : constants.signals[signal]);
}
