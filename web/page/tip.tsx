// The tooltip that krgview's page shows when the pointer hovers over a process.
import type { JSX } from 'preact';
import type { Cluster } from './model/cluster';
import { formatMemory } from './model/format';
import type { Hover } from './stage/drag';

export function Tip({
  hover: { pid, box },
  cluster,
}: {
  readonly hover: Hover;
  readonly cluster: Cluster;
}): JSX.Element | null {
  const process = cluster.processes.get(pid);
  if (process === undefined) return null;
  const { comm, demand, rssMib, home, node, nmigs, isLocked } = process;
  const x = Math.min(innerWidth - 250, Math.max(8, box.left));
  const isBelow = box.top < 130;
  const transform = isBelow
    ? `translate(${x}px, ${box.bottom + 8}px)`
    : `translate(${x}px, ${box.top - 8}px) translateY(-100%)`;
  return (
    <div class="tip" style={{ transform }}>
      <b>{comm}</b> {pid}
      <br />
      {demand.toFixed(1)} CPUs, {formatMemory(rssMib)}
      {home !== node && (
        <>
          <br />
          from {cluster.name(home)}, {nmigs === 1 ? 'moved once' : `moved ${nmigs} times`}
        </>
      )}
      {isLocked && (
        <>
          <br />
          locked here by its user
        </>
      )}
    </div>
  );
}
