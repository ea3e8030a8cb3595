// Two side panels of krgview's page: the search results, which include idle processes, and the list of
// active processes.
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Reply, ProcessesResponse, ProcessRow } from '../../wire';
import { MIN_BUSY_DEMAND, matchesQuery } from '../model/cluster';
import { formatSentence } from '../model/format';
import { query } from '../server';
import { Head, type PanelProps } from './panel';
import { Rows } from './rows';

export function SearchResults({
  query: words,
  ...props
}: PanelProps & { readonly query: string }): JSX.Element {
  const { cluster, close } = props;
  const [reply, setReply] = useState<Reply<ProcessesResponse>>();
  useEffect(() => void query<ProcessesResponse>('processes', { node: 0 }).then(setReply), []);
  const processes = reply?.ok === true ? cluster.withLatest(reply.processes) : [];
  const found = processes.filter((process) => matchesQuery(process, words.toLowerCase(), cluster));
  const title = reply === undefined ? 'Searching…' : `${found.length} found`;
  return (
    <div class="panel">
      <Head title={title} about={words} close={close} />
      {reply?.ok === false && <p class="quiet">{formatSentence(reply.message)}</p>}
      <Rows {...props} processes={found} about={({ node }) => cluster.name(node)} />
    </div>
  );
}

/** Lists the active processes, busiest first. */
export function BusyProcesses(props: PanelProps): JSX.Element {
  const { cluster, close } = props;
  const busy = cluster
    .withLatest([...cluster.processes.values()])
    .filter(({ demand }) => demand >= MIN_BUSY_DEMAND);
  const about = ({ demand, node }: ProcessRow): string => `${demand.toFixed(1)} on ${cluster.name(node)}`;
  return (
    <div class="panel">
      <Head title={`${busy.length} active`} close={close} />
      <Rows {...props} processes={busy} about={about} />
    </div>
  );
}
