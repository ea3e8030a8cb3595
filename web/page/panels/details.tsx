// The side panel of krgview's page. Shows the selected processes, the selected node or the search results,
// and otherwise the event log.
import type { JSX } from 'preact';
import type { Snapshot } from '../model/history';
import { BusyProcesses, SearchResults } from './search-results';
import { Journal } from './journal';
import { NodePanel } from './node';
import type { PanelProps } from './panel';
import { ProcessPanel } from './process';
import { MultiSelectionPanel } from './multi-selection';

interface DetailsProps extends PanelProps {
  readonly picked: ReadonlySet<number>;
  readonly node: number | undefined;
  readonly query: string | undefined;
  readonly snapshot: Snapshot | undefined;
}

export function Details({ picked, node, query, snapshot, ...props }: DetailsProps): JSX.Element {
  const { cluster, pick } = props;
  const [pid] = picked;
  if (picked.size > 1) return <MultiSelectionPanel {...props} pids={[...picked]} />;
  if (pid !== undefined) return <ProcessPanel key={pid} {...props} pid={pid} />;
  const shown = node === undefined ? undefined : cluster.nodes.get(node);
  if (shown !== undefined) return <NodePanel key={shown.id} {...props} node={shown} />;
  if (query === '') return <BusyProcesses {...props} />;
  if (query !== undefined) return <SearchResults key={query} {...props} query={query} />;
  return <Journal cluster={cluster} pick={pick} untilMs={snapshot?.ms} />;
}
