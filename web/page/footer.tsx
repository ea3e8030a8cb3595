// The footer of krgview's page: a load chart of the last hour, with replay controls. Clicking or dragging in
// the chart makes the page show the cluster as of that moment. The Play button steps forward through time.
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { JournalResponse, LoadsResponse, SpansResponse } from '../wire';
import type { Cluster } from './model/cluster';
import {
  buildCurve,
  extendCurve,
  snapshotAt,
  STEP_MS,
  type Curve,
  type ClusterHistory,
  type Snapshot,
} from './model/history';
import { formatClock } from './model/format';
import type { Selection } from './selection';
import { query } from './server';
import { HistoryChart } from './history-chart';

interface FooterProps {
  readonly cluster: Cluster;
  readonly theme: string;
  readonly isLive: boolean;
  readonly snapshot: Snapshot | undefined;
  readonly selection: Selection;
  readonly onSnapshot: (snapshot: Snapshot | undefined) => void;
}

const REPLAY_WINDOW_MS = 600_000;
/**
 * The intended duration of a replay, regardless of the period covered, so that the short history of a new
 * cluster does not flash by.
 */
const REPLAY_DURATION_MS = 20_000;
const MAX_FRAME_MS = 1_000;

export function Footer({
  cluster,
  theme,
  isLive,
  snapshot,
  selection,
  onSnapshot,
}: FooterProps): JSX.Element {
  const [isPlaying, setPlaying] = useState(false);
  const loadCurve = useCurve(cluster, isLive);
  const cachedHistory = useRef<ClusterHistory | undefined>(undefined);
  const isSeeking = useRef(false);
  const now = (): number => cluster.clock(Date.now());

  const seek = async (ms: number): Promise<void> => {
    if (ms > now() - STEP_MS) return returnToLive();
    isSeeking.current = true;
    cachedHistory.current ??= await fetchHistory();
    // The user may have returned to the live view during the fetch.
    if (isSeeking.current && cachedHistory.current !== undefined)
      onSnapshot(snapshotAt(cachedHistory.current, cluster.ordered, ms));
  };
  const returnToLive = (): void => {
    isSeeking.current = false;
    cachedHistory.current = undefined;
    setPlaying(false);
    onSnapshot(undefined);
  };
  const next = useRef<(() => void) | undefined>(undefined);
  const firstMs = (): number => Math.max(now() - REPLAY_WINDOW_MS, 1000 * (loadCurve?.t[0] ?? 0));
  next.current = () => void seek((snapshot?.ms ?? firstMs()) + STEP_MS);
  useEffect(() => {
    if (!isPlaying) return undefined;
    const frames = (now() - (snapshot?.ms ?? firstMs())) / STEP_MS;
    next.current?.();
    const timer = setInterval(() => next.current?.(), Math.min(MAX_FRAME_MS, REPLAY_DURATION_MS / frames));
    return () => clearInterval(timer);
  }, [isPlaying]);

  return (
    <footer class="time">
      <div class="playing">
        <button
          class="icon"
          aria-label={isPlaying ? 'Pause replay' : 'Replay the last ten minutes'}
          onClick={() => setPlaying(!isPlaying)}
        >
          <svg viewBox="0 0 16 16">
            <path d={isPlaying ? 'M4 3h3v10H4zM9 3h3v10H9z' : 'M4.5 2.5v11l9-5.5z'} fill="currentColor" />
          </svg>
        </button>
        {snapshot === undefined ? (
          <span class="live">
            <i />
            Live
          </span>
        ) : (
          <button class="back" onClick={returnToLive}>
            {formatClock(snapshot.ms)}
            <small>Back to live</small>
          </button>
        )}
      </div>
      <HistoryChart
        curve={loadCurve}
        migrationTimes={cluster.entries.flatMap(({ migration, timeMs }) =>
          migration === undefined ? [] : [timeMs / 1000],
        )}
        theme={theme}
        at={snapshot === undefined ? undefined : snapshot.ms / 1000}
        onSeek={(seconds) => void seek(seconds * 1000)}
      />
      <button class="sheet" onClick={() => selection.openJournal(!selection.isOpen)}>
        {selection.isOpen ? 'Cluster' : 'Event log'}
      </button>
    </footer>
  );
}

// Fetches the last hour of loads and log entries once per connection, then extends the load curve from the
// live feed.
function useCurve(cluster: Cluster, isLive: boolean): Curve | undefined {
  const [loadCurve, setLoadCurve] = useState<Curve>();
  const hasNodes = cluster.nodes.size > 0;
  useEffect(() => {
    if (!isLive || !hasNodes) return undefined;
    let isCanceled = false;
    let current: Curve | undefined;
    const load = async (): Promise<void> => {
      const [answer, journal] = await Promise.all([
        query<LoadsResponse>('loads'),
        query<JournalResponse>('journal', { nodes: cluster.nodes.size }),
      ]);
      if (journal.ok) cluster.mergeEntries(journal.entries);
      const cpus = new Map(cluster.ordered.map((node) => [node.id, node.cpus]));
      if (!isCanceled) setLoadCurve((current = buildCurve(answer.ok ? answer.loads : [], cpus)));
    };
    void load();
    const timer = setInterval(() => {
      if (current === undefined || cluster.agentError !== '') return;
      extendCurve(current, cluster.ordered, cluster.clock(Date.now()));
      setLoadCurve({ ...current });
    }, STEP_MS);
    return () => {
      isCanceled = true;
      clearInterval(timer);
    };
  }, [isLive, hasNodes]);
  return loadCurve;
}

async function fetchHistory(): Promise<ClusterHistory | undefined> {
  const [loads, spans] = await Promise.all([query<LoadsResponse>('loads'), query<SpansResponse>('spans')]);
  return loads.ok && spans.ok ? { loads: loads.loads, spans: spans.spans } : undefined;
}
