// `krgadm attach`: connects the caller's terminal, or redirected files, to the standard streams of a job that
// was restarted from a checkpoint after its home node rebooted.
import { spawnSync } from 'node:child_process';
import { constants } from 'node:os';
import { join } from 'node:path';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { reportRefusal, type Terminal } from '../../in-agent/command';

const PROGRAM = join(__dirname, '../../../../native/build/krg-job-streams');

/**
 * Attaches to the job with the PID in `text`. Resolves to the job's exit status, or to 0 if the user detaches
 * and leaves the job running.
 */
export async function attach(text: string, terminal: Terminal): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  const granted = await terminal.withAgent((agent) => agent.attach(pid.value));
  if (!granted.ok) return reportRefusal(granted.error, terminal);
  // The path is a secret, and every user can read a program's arguments.
  const env = { ...process.env, KRG_JOB_SOCKET: granted.value.socket };
  const { status, signal, error } = spawnSync(PROGRAM, ['attach'], { stdio: 'inherit', env });
  if (error !== undefined) throw error;
  return status ?? 128 + (signal === null ? 0 : constants.signals[signal]);
}
