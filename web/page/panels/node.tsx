// The side panel of krgview's page for one node: status, metrics, the drain button, and the node's processes.
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { NodeRow, ProcessesResponse, ProcessRow } from '../../wire';
import { MIN_BUSY_DEMAND, healthOf, isReachable } from '../model/cluster';
import { capitalize, formatMemory, formatDuration } from '../model/format';
import { query } from '../server';
import { Head, type PanelProps } from './panel';
import { Rows } from './rows';

export function NodePanel({ node, ...props }: PanelProps & { readonly node: NodeRow }): JSX.Element {
  const { cluster, actions, close } = props;
  const [all, setAll] = useState<readonly ProcessRow[]>();
  const busy = [...cluster.processes.values()].filter(
    (process) => process.node === node.id && process.demand >= MIN_BUSY_DEMAND,
  );
  const health = healthOf(node);
  const refusal = cluster.viewer.refused['Drain'];
  const showAll = async (): Promise<void> => {
    const answer = await query<ProcessesResponse>('processes', { node: node.id });
    if (answer.ok) setAll(answer.processes);
    else actions.notifyError(answer.message);
  };
  return (
    <div class="panel node-panel">
      <Head title={node.name} about={node.address} close={close} />
      {health.label !== '' && (
        <p class="stuck">
          <b>{capitalize(health.label)}.</b> {adviceOf(node)}
        </p>
      )}
      <div class="acts">
        <button
          class="main"
          disabled={
            busy.length === 0 || !isReachable(node) || node.admission === 'draining' || refusal !== undefined
          }
          title={refusal ?? 'Migrate all automatically migratable processes to other nodes'}
          onClick={() => void actions.drain(node.id)}
        >
          Drain
        </button>
      </div>
      <dl class="facts">
        <Fact name="Load">{node.load.toFixed(1)}</Fact>
        <Fact name="CPUs">{node.cpus}</Fact>
        <Fact name="Speed">{node.speed.toFixed(2)}</Fact>
        <Fact name="Memory">
          {formatMemory(node.memUsed)}
          <small> of {formatMemory(node.memTotal)}</small>
        </Fact>
      </dl>
      <h3>{all === undefined ? `${busy.length} active` : `${all.length} processes`}</h3>
      <Rows
        {...props}
        processes={cluster.withLatest(all ?? busy)}
        about={({ demand }) => (demand >= MIN_BUSY_DEMAND ? demand.toFixed(1) : 'idle')}
      />
      {(node.idle > 0 || all !== undefined) && (
        <button class="text" onClick={() => (all === undefined ? void showAll() : setAll(undefined))}>
          {all === undefined ? `Show ${node.idle} idle` : 'Show active only'}
        </button>
      )}
    </div>
  );
}

function Fact({
  name,
  children,
}: {
  readonly name: string;
  readonly children: JSX.Element | string | number | (JSX.Element | string)[];
}): JSX.Element {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

function adviceOf(node: NodeRow): string {
  if (!isReachable(node))
    return `Last seen ${formatDuration(node.silentS * 1000)} ago. If this node has failed, its processes are lost, and its remote processes run only until their leases expire.`;
  if (node.state === 'suspect') return 'The node will be declared dead unless it responds.';
  return node.admission === 'blocked' ? `To accept guests again, run: krgadm node noblock ${node.name}` : '';
}
