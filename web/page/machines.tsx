// The main area of krgview's page. A Preact component around the stage (stage/stage.ts), the drawing area
// that shows each node as a machine and each active process as a block, called a brick. Adds the legend, the
// tooltip, and the messages for an empty or disconnected cluster.
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { DestinationsResponse, ProcessRow } from '../wire';
import type { Actions } from './actions';
import { Legend } from './header';
import { MIN_BUSY_DEMAND, matchesQuery, type Cluster } from './model/cluster';
import type { Snapshot } from './model/history';
import type { Selection } from './selection';
import { query, type ConnectionState } from './server';
import { DragController, type Hover } from './stage/drag';
import { Stage } from './stage/stage';
import { Banner, Empty } from './states';
import { Tip } from './tip';

interface MachinesProps {
  readonly cluster: Cluster;
  readonly actions: Actions;
  readonly selection: Selection;
  readonly connection: ConnectionState;
  readonly snapshot: Snapshot | undefined;
  /** The text in the search field. */
  readonly text: string;
  readonly hues: ReadonlyMap<number, number>;
  readonly color: (home: number) => string;
  /** The PID of the only brick that the Tab key reaches. */
  readonly focus: number | undefined;
  readonly onFocus: (pid: number) => void;
}

export function Machines(props: MachinesProps): JSX.Element {
  const { cluster, actions, selection, connection, snapshot, text, hues, color, focus, onFocus } = props;
  const [highlighted, setHighlighted] = useState<number>();
  const [hover, setHover] = useState<Hover>();
  const container = useRef<HTMLDivElement>(null);
  const stage = useRef<Stage | undefined>(undefined);
  const nodes = snapshot?.nodes ?? cluster.ordered;
  const processes = snapshot?.processes ?? cluster.shown;
  useEffect(() => {
    if (container.current === null) return;
    stage.current = new Stage(container.current);
    new DragController(stage.current, {
      onPick: (picked) => {
        if (picked.pid !== undefined) onFocus(picked.pid);
        selection.pick(picked);
      },
      onHover: setHover,
      onFocus,
      destinationsOf,
      onDrop: ({ pids, from, to, isAll, refusal }) => {
        if (isAll) void actions.drain(from);
        else if (refusal !== '') actions.notifyError(`Cannot migrate to ${cluster.name(to)}: ${refusal}`);
        else void actions.migrate(pids, cluster.name(to));
      },
    });
  }, []);
  useEffect(() => {
    stage.current?.show({
      ...{ nodes, processes, color, focus, picked: selection.picked, isHistory: snapshot !== undefined },
      filter: createFilter(text, highlighted, cluster),
      name: (id) => cluster.name(id),
    });
  });
  const isStale = connection !== 'live' || cluster.agentError !== '';
  const isQuiet = !processes.some(({ demand }) => demand >= MIN_BUSY_DEMAND);
  return (
    <section class="cluster" aria-label="Cluster">
      <div class={`stage${snapshot === undefined ? '' : ' past'}${isStale ? ' lost' : ''}`} ref={container} />
      <div class="caption">
        <Legend nodes={cluster.ordered} hues={hues} highlighted={highlighted} onHighlight={setHighlighted} />
        <MigrationHint nodeCount={nodes.length} isLive={snapshot === undefined} />
      </div>
      <Empty
        connection={connection}
        agentError={cluster.agentError}
        nodes={nodes.length}
        isQuiet={isQuiet && snapshot === undefined}
      />
      <Banner
        connection={connection}
        agentError={cluster.agentError}
        lastUpdateMs={cluster.lastUpdateMs}
        nodes={nodes.length}
      />
      {hover !== undefined && !selection.picked.has(hover.pid) && <Tip hover={hover} cluster={cluster} />}
    </section>
  );
}

// Says how to migrate a process. A touch screen has no dragging, so the style sheet shows one of the two
// sentences. Each brick refers to the hint as its accessible description.
function MigrationHint({ nodeCount, isLive }: { nodeCount: number; isLive: boolean }): JSX.Element | null {
  if (nodeCount < 2) return null;
  // During a replay, the hint is invisible but keeps its space, so that the nodes do not change size.
  return (
    <p class="hint" id="migration-hint" style={{ visibility: isLive ? 'visible' : 'hidden' }}>
      <span class="for-mouse">
        Drag a process onto another node to migrate it, or select it with <kbd>Tab</kbd> and press{' '}
        <kbd>M</kbd>.
      </span>
      <span class="for-touch">Tap a process to migrate it to another node.</span>
    </p>
  );
}

async function destinationsOf(pid: number): Promise<DestinationsResponse> {
  const answer = await query<DestinationsResponse>('destinations', { pid });
  return answer.ok ? answer : { cantmove: answer.message, reasons: {} };
}

/**
 * Returns a predicate for the processes to highlight: the matches of the search text, or else the processes
 * of the home node that is hovered in the legend. Returns undefined if no filter applies.
 */
function createFilter(
  text: string,
  highlighted: number | undefined,
  cluster: Cluster,
): ((process: ProcessRow) => boolean) | undefined {
  const query = text.trim().toLowerCase();
  if (query !== '') return (process) => matchesQuery(process, query, cluster);
  return highlighted === undefined ? undefined : ({ home }) => home === highlighted;
}
