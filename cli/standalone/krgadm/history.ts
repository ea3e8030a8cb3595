// `krgadm history`: lists the finished jobs of all home nodes, or the totals of each user.
import type { Command } from 'commander';
import type { FinishedJob__Output as FinishedJob, FinishedJobsRequest } from '../../../proto';
import { ok, type Result } from '../../../proto/errors';
import { historyLines, summarizeJob, totalsByUser, totalsLines } from '../../format/history-table';
import { createNameResolver } from '../../format/name-resolver';
import { parseDuration } from '../../format/time';
import type { LocalAgent } from '../../in-agent/agent-client';
import { parsePid } from '../../in-agent/arguments/pid-list';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import type { SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { parseUsers } from '../arguments/user-names';

interface HistoryOptions {
  readonly user?: string;
  readonly since?: string;
  readonly command?: string;
  readonly node?: string;
  readonly failed?: boolean;
  readonly lines?: string;
  readonly totals?: boolean;
  readonly json?: boolean;
}

const CONCURRENT_NODES = 8;
/** More pages than an honest node has. */
const MAX_PAGES = 32;

/** Registers `krgadm history`. */
export function addHistory(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  command
    .command('history')
    .description('list finished jobs with their exit status, CPU time, peak memory and nodes')
    .argument('[pid]', 'only the job with this PID')
    .option('-u, --user <users>', 'only jobs of these users, such as ann,1001')
    .option('--since <duration>', 'only jobs that ended within this time, such as 30min or 2d')
    .option('--command <name>', 'only jobs with this command name')
    .option('--node <node>', 'only jobs that ran on this node')
    .option('--failed', 'only jobs that exited with an error or were killed')
    .option('-n, --lines <number>', 'only the newest jobs')
    .option('--totals', 'print the totals of each user')
    .option('--json', 'print JSON')
    .action((pid: string | undefined, options: HistoryOptions) =>
      selectVerb(() => showHistory(pid, options, terminal)),
    );
}

async function showHistory(
  pidText: string | undefined,
  options: HistoryOptions,
  terminal: Terminal,
): Promise<number> {
  const usageError = (message: string): number => (terminal.printError(message), 2);
  const pid = pidText === undefined ? ok(0) : parsePid(pidText);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  const uids = options.user === undefined ? ok([]) : parseUsers(options.user);
  if (!uids.ok) return reportRefusal(uids.error, terminal);
  const ageMs = options.since === undefined ? Infinity : parseDuration(options.since);
  if (ageMs === undefined)
    return usageError(`invalid duration ${JSON.stringify(options.since)}; use a value such as 30min or 2d`);
  if (options.lines !== undefined && !/^[1-9]\d{0,8}$/.test(options.lines))
    return usageError(`invalid line count ${JSON.stringify(options.lines)}; use a positive number`);
  const filter = {
    ...{ pid: pid.value, uids: [...uids.value], command: options.command ?? '' },
    ...{ sinceMs: Math.max(0, Math.floor(Date.now() - ageMs)), onlyFailed: options.failed === true },
  };
  return terminal.withAgent((agent) => printHistory(agent, filter, options, terminal));
}

async function printHistory(
  agent: LocalAgent,
  filter: FinishedJobsRequest,
  options: HistoryOptions,
  terminal: Terminal,
): Promise<number> {
  const cluster = await agent.nodes();
  if (!cluster.ok) return reportRefusal(cluster.error, terminal);
  const { nodes } = cluster.value;
  const node = nodes.find(({ id, name }) => name === options.node || String(id) === options.node);
  if (options.node !== undefined && node === undefined) {
    terminal.printError(`unknown node ${JSON.stringify(options.node)}; krgadm nodes lists the nodes`);
    return 2;
  }
  const count = Number(options.lines ?? Infinity);
  const homes = nodes.filter(({ worker }) => !worker);
  const homeCount = homes.length;
  const pages: FinishedJob[][] = [];
  const fetchRemaining = async (): Promise<void> => {
    for (let home; (home = homes.shift()) !== undefined;) {
      const jobs = await fetchJobs(agent, { ...filter, home: home.id, node: node?.id ?? 0 }, count);
      if (jobs.ok) pages.push(jobs.value);
      else terminal.printError(`the jobs of ${home.name} are not listed: ${jobs.error.message}`);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_NODES }, fetchRemaining));
  const names = createNameResolver(nodes, terminal.readUsers);
  const jobs = pages
    .flat()
    .sort((first, second) => first.endedMs - second.endedMs || first.serial - second.serial)
    .slice(-count)
    .map((job) => summarizeJob(job, names));
  const totals = options.totals === true ? totalsByUser(jobs) : undefined;
  if (options.json === true) printJson(totals ?? jobs, terminal);
  else
    terminal.print(`${(totals ? totalsLines(totals) : historyLines(jobs, terminal.columns)).join('\n')}\n`);
  return pages.length < homeCount ? 1 : 0;
}

// Fetches at least the newest `count` jobs of one home node.
async function fetchJobs(
  agent: LocalAgent,
  filter: FinishedJobsRequest,
  count: number,
): Promise<Result<FinishedJob[]>> {
  const jobs: FinishedJob[] = [];
  for (let page = 0; page < MAX_PAGES && jobs.length < count; page++) {
    const limit = count === Infinity ? 0 : count - jobs.length;
    const reply = await agent.finishedJobs({ ...filter, limit, beforeSerial: jobs.at(-1)?.serial ?? 0 });
    if (!reply.ok) return reply;
    jobs.push(...reply.value.jobs);
    if (!reply.value.hasMore) break;
  }
  return ok(jobs);
}
