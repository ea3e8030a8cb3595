// `krgadm jobs`: lists the jobs, which are process trees that krg checkpoints periodically and restarts after
// a node failure.
import { jobLines } from '../../format/job-table';
import { createNameResolver } from '../../format/name-resolver';
import { printJson, reportRefusal, type Terminal } from '../command';

export interface JobsOptions {
  readonly json?: boolean;
}

/** Prints the jobs of all home nodes. Returns exit status 1 if the local agent does not respond. */
export function showJobs({ json = false }: JobsOptions, terminal: Terminal): Promise<number> {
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
