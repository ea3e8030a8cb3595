// `krgadm nproc`: prints the number of CPUs that programs from this node can use, as in `make -j$(krgadm nproc)`.
import { reportRefusal, type Terminal } from '../command';

/** Counts the CPUs of the online, trusted nodes that accept processes. */
export function showCpuCount(terminal: Terminal): Promise<number> {
  return terminal.withAgent(async (agent) => {
    const reply = await agent.nodes();
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const usable = reply.value.nodes.filter((node) => node.state === 'online' && node.admission === 'open');
    terminal.print(`${Math.max(1, Math.floor(usable.reduce((sum, { cpus }) => sum + cpus, 0)))}\n`);
    return 0;
  });
}
