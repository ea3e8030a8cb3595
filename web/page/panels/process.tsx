// The side panel of krgview's page for one process: actions, migration history, the reasons for the current
// placement, and related processes.
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Reply, ProcessResponse, ProcessesResponse, ProcessRow, SpanRow } from '../../wire';
import { MIN_BUSY_DEMAND, sum, type Cluster } from '../model/cluster';
import { familyOf } from '../model/family';
import { buildTimeline } from '../model/timeline';
import {
  pluralize,
  formatMemory,
  describeOutput as describeOutput,
  formatSentence,
  formatDuration,
} from '../model/format';
import { query } from '../server';
import { Head, type PanelProps } from './panel';
import { MoreActions } from './more-actions';

const POLL_INTERVAL_MS = 10_000;

export function ProcessPanel({ pid, ...props }: PanelProps & { readonly pid: number }): JSX.Element {
  const live = props.cluster.processes.get(pid);
  const reply = useProcess(pid, live);
  if (reply?.ok === true)
    return <ProcessDetails {...props} details={reply} process={live ?? reply.process} />;
  return (
    <div class="panel process">
      <Head
        title={live?.comm ?? 'Process'}
        about={pid}
        dot={props.color(live?.home ?? 0)}
        close={props.close}
      />
      <p class="quiet">{reply === undefined ? 'Loading…' : formatSentence(reply.message)}</p>
    </div>
  );
}

function ProcessDetails(props: PanelProps & TimelineProps): JSX.Element {
  const { details, process, color, close } = props;
  const { args, cantmove, output } = details.process;
  return (
    <div class="panel process">
      <Head title={process.comm} about={process.pid} dot={color(process.home)} close={close} />
      <code class="command">{args.join(' ')}</code>
      <ProcessActions {...props} />
      {cantmove !== '' && (
        <p class="stuck">
          <b>Cannot migrate.</b> {formatSentence(cantmove)}
        </p>
      )}
      <h3>Migration history</h3>
      <Timeline {...props} />
      <h3>Placement</h3>
      <ul class="why">
        {details.why.map((reason) => (
          <li key={reason}>{formatSentence(reason)}</li>
        ))}
      </ul>
      {output !== '' && (
        <>
          <h3>Standard output</h3>
          <code class="command">{describeOutput(output)}</code>
        </>
      )}
      <Family {...props} />
    </div>
  );
}

function ProcessActions({
  process,
  actions,
  onMigrate,
}: PanelProps & { readonly process: ProcessRow }): JSX.Element {
  const { pid, home, node, isLocked } = process;
  return (
    <div class="acts">
      <button class="main" onClick={() => onMigrate([pid])}>
        Migrate <kbd>M</kbd>
      </button>
      <button disabled={home === node} onClick={() => void actions.migrate([pid], 'home')}>
        Send home <kbd>H</kbd>
      </button>
      <button aria-pressed={isLocked} onClick={() => void actions.lock([pid], !isLocked)}>
        {isLocked ? 'Unlock' : 'Lock here'} <kbd>L</kbd>
      </button>
      <MoreActions pids={[pid]} actions={actions} />
    </div>
  );
}

// Fetches the details of a process. Fetches again when the process's node or lock changes, and periodically
// while the tab is visible.
function useProcess(pid: number, live: ProcessRow | undefined): Reply<ProcessResponse> | undefined {
  const [reply, setReply] = useState<Reply<ProcessResponse>>();
  useEffect(() => {
    let isCanceled = false;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const poll = async (): Promise<void> => {
      if (!document.hidden) {
        const next = await query<ProcessResponse>('process', { pid });
        if (isCanceled) return;
        setReply(next);
      }
      timer = setTimeout(() => void poll(), POLL_INTERVAL_MS);
    };
    void poll();
    return () => {
      isCanceled = true;
      clearTimeout(timer);
    };
  }, [pid, live?.node, live?.isLocked]);
  return reply;
}

interface TimelineProps {
  readonly details: ProcessResponse;
  readonly process: ProcessRow;
  readonly cluster: Cluster;
  readonly color: (home: number) => string;
}

const WIDTH = 320;
const HEIGHT = 22;
const MIN_LABELED_SHARE = 0.1; // a smaller fraction of the timeline cannot fit a node name

// Draws a horizontal bar with one segment for each period that the process spent on a node, in that node's
// color, with sparklines of CPU demand and memory below.
function Timeline({ details, process, cluster, color }: TimelineProps): JSX.Element {
  const nowMs = cluster.clock(Date.now());
  const startMs = nowMs - Math.min(3_600_000, Math.max(10_000, details.process.ageMs));
  const lane = buildTimeline(details.spans, process, startMs, nowMs);
  const migrations = cluster.entries.filter(
    ({ migration, pid }) => migration !== undefined && pid === process.pid,
  );
  const downtimeMs = sum(migrations.map(({ migration }) => migration?.downtimeMs ?? 0));
  const downtimeText = migrations.length < process.nmigs ? '' : `, ${downtimeMs} ms downtime`;
  const line = (pick: (stay: SpanRow) => number): string => {
    const max = 1.1 * Math.max(MIN_BUSY_DEMAND, ...lane.map(({ row }) => pick(row)));
    return lane
      .flatMap(({ from, to, row }) =>
        [from, to].map((x) => `${(x * WIDTH).toFixed(1)},${(HEIGHT * (1 - pick(row) / max)).toFixed(1)}`),
      )
      .join(' ');
  };
  return (
    <div class="path">
      <div class="stays">
        {lane.map(({ from, to, row }) => (
          <span
            key={row.startMs}
            class={color(row.node)}
            style={{ left: `${100 * from}%`, width: `calc(${100 * (to - from)}% - 2px)` }}
            title={`${cluster.name(row.node)}, ${formatDuration((to - from) * (nowMs - startMs))}`}
          >
            {to - from > MIN_LABELED_SHARE ? cluster.name(row.node) : ''}
          </span>
        ))}
      </div>
      <p class="ends">
        <span>{formatDuration(nowMs - startMs)} ago</span>
        <span>
          {process.nmigs === 0 ? 'no migrations' : `${pluralize(process.nmigs, 'migration')}${downtimeText}`}
        </span>
        <span>now</span>
      </p>
      <Sparkline points={line(({ demand }) => demand)} />
      <span class="num">
        {process.demand.toFixed(1)} <small>CPUs</small>
      </span>
      <Sparkline points={line(({ rssMib }) => rssMib)} />
      <span class="num">{formatMemory(process.rssMib)}</span>
    </div>
  );
}

function Sparkline({ points }: { readonly points: string }): JSX.Element {
  return (
    <svg viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
      <polyline points={points} />
    </svg>
  );
}

const MAX_RELATIVES = 12;

// Lists the ancestors and children. The list is fetched on demand, because the server's feed of cluster
// updates omits idle processes.
function Family({ process, cluster, color, pick }: PanelProps & TimelineProps): JSX.Element | null {
  const { pid, ppid } = process;
  const [reply, setReply] = useState<readonly ProcessRow[]>([]);
  useEffect(() => {
    void query<ProcessesResponse>('family', { pid }).then(
      (answer) => answer.ok && setReply(answer.processes),
    );
  }, [pid, ppid]);
  const family = familyOf(pid, reply);
  if (family.length === 0) return null;
  const more = family.length - MAX_RELATIVES;
  return (
    <>
      <h3>Related processes</h3>
      <ul class="rows">
        {family.slice(0, MAX_RELATIVES).map(({ relation, process: { pid: id, comm, node, home } }) => (
          <li key={id}>
            <button onClick={() => pick({ pid: id })}>
              <i class={`dot ${color(home)}`} />
              <b>{comm}</b>
              <span>{id}</span>
              <span>
                {relation} on {cluster.name(node)}
              </span>
            </button>
          </li>
        ))}
      </ul>
      {more > 0 && <p class="quiet">{pluralize(more, 'more child', 'more children')}</p>}
    </>
  );
}
