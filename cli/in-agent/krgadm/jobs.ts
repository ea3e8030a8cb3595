// `krgadm jobs`: lists the jobs, which are process trees that krg checkpoints periodically and restarts after
// a node failure.
import { jobLines } from '../../format/job-table';
import { createNameResolver } from '../../format/name-resolver';
import { parsePid } from '../arguments/pid-list';
import { printJson, reportRefusal, type Terminal } from '../command';

export interface JobsOptions {
  readonly json?: boolean;
  /** The PID of a waiting job that shall restart without a rollback of its files. */
  readonly keepFiles?: string;
}

async function skipRollback(text: string, terminal: Terminal): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  return terminal.withAgent(async (agent) => {
    const reply = await agent.keepFiles(pid.value);
    return reply.ok ? 0 : reportRefusal(reply.error, terminal);
  });
}

/** Prints the jobs of all home nodes. Returns exit status 1 if the local agent does not respond. */
export function showJobs({ json = false, keepFiles }: JobsOptions, terminal: Terminal): Promise<number> {
  if (keepFiles !== undefined) return skipRollback(keepFiles, terminal);
  return terminal.withAgent(async (agent) => {
    const [list, nodes] = await Promise.all([agent.jobs(), agent.nodes()]);
    if (!list.ok) return reportRefusal(list.error, terminal);
    const { jobs, unreachable } = list.value;
    const names = createNameResolver(nodes.ok ? nodes.value.nodes : [], terminal.readUsers);
    if (json) printJson(jobs, terminal);
    else terminal.print(`${jobLines(jobs, names, terminal.columns).join('\n')}\n`);
    for (const name of unreachable)
      terminal.printError(`node ${name} did not answer; its jobs are not listed`);
    return 0;
  });
}
