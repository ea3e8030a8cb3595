// Polls a URL or a command for the notice that a cloud provider gives before it evicts a spot instance, and
// drains the node. The node accepts no guests for as long as the notice is present.
import { get as getHttp } from 'node:http';
import { get as getHttps } from 'node:https';
import type { AgentContext } from '../../context';
import type { Config } from '../../platform/config/config';
import { every } from '../../platform/daemon/ticker';
import { execFile, ProgramFailure } from '../../platform/linux/child-process';
import type { DrainService } from './drain-service';

const TICK_INTERVAL_MS = 1000;
const POLL_TIMEOUT_MS = 5000;

/** Starts polling, as the current `[drain]` settings require. Returns a function that stops the polling. */
export function watchEvictionNotice(
  { config, journal, log }: Pick<AgentContext, 'config' | 'journal' | 'log'>,
  drainService: Pick<DrainService, 'depart'>,
): () => void {
  let departure: AbortController | undefined;
  let isFailing = false;
  let ticks = 0;
  return every(TICK_INTERVAL_MS, log, async () => {
    if (ticks++ % config.drain.notice_interval_s !== 0) return;
    const hasNotice = await pollNotice(config.drain).catch((error: unknown) => {
      if (!isFailing) journal.add('error', `cannot poll for an eviction notice: ${String(error).trim()}`);
      return undefined;
    });
    // A failed poll changes nothing, because the provider's service may fail just before the eviction.
    isFailing = hasNotice === undefined;
    if (hasNotice === false) {
      departure?.abort();
      departure = undefined;
    } else if (hasNotice === true && departure === undefined) {
      departure = new AbortController();
      const notice = { cause: 'after an eviction notice', deadlineMs: 1000 * config.drain.notice_deadline_s };
      drainService
        .depart(notice, departure.signal)
        .catch((error: unknown) => log.error({ error: String(error) }, 'the drain failed'));
    }
  });
}

/**
 * Returns whether the URL or the command reports a notice, and false if neither is configured.
 *
 * @throws if a source gives an unexpected answer or none, and the other source reports no notice
 */
export async function pollNotice({
  notice_url: url,
  notice_command: command,
}: Pick<Config['drain'], 'notice_url' | 'notice_command'>): Promise<boolean> {
  const answers = await Promise.allSettled([
    url !== '' && pollUrl(url),
    command !== '' && pollCommand(command),
  ]);
  if (answers.some((answer) => answer.status === 'fulfilled' && answer.value)) return true;
  for (const answer of answers) if (answer.status === 'rejected') throw answer.reason;
  return false;
}

async function pollUrl(url: string): Promise<boolean> {
  const get = url.startsWith('https:') ? getHttps : getHttp;
  const status = await new Promise<number | undefined>((resolve, reject) => {
    get(url, { agent: false, signal: AbortSignal.timeout(POLL_TIMEOUT_MS) }, (response) => {
      resolve(response.statusCode);
      response.destroy();
    }).on('error', reject);
  });
  if (status === 200 || status === 404) return status === 200;
  throw new Error(`drain.notice_url answered with status ${status}, instead of 200 or 404`);
}

async function pollCommand(command: string): Promise<boolean> {
  try {
    // timeout(1) kills the command's whole process group, so that hung pipelines do not accumulate.
    const limit = ['--signal=KILL', String(POLL_TIMEOUT_MS / 1000)];
    await execFile('timeout', [...limit, '/bin/sh', '-c', command], { timeout: 2 * POLL_TIMEOUT_MS });
    return true;
  } catch (error) {
    if (!(error instanceof ProgramFailure)) throw error;
    if (error.code === 1) return false;
    // The log is public, so the message omits the command's output, which may contain a token.
    const end = error.code === null ? 'was killed or timed out' : `exited with status ${error.code}`;
    throw new Error(`drain.notice_command ${end}, instead of exiting with status 0 or 1`, { cause: error });
  }
}
