// The event log panel of krgview's page, newest entry first. A migration takes one short line, with the
// reason below.
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { EntryRow } from '../../wire';
import type { Cluster } from '../model/cluster';
import { selectEntries, reasonOf, TABS, type Tab } from '../model/journal';
import { formatClock } from '../model/format';
import type { Picked } from '../stage/drag';

interface JournalProps {
  readonly cluster: Cluster;
  readonly pick: (picked: Picked) => void;
  /** Hides the entries after this Unix time during a replay; undefined in the live view. */
  readonly untilMs: number | undefined;
}

export function Journal({ cluster, pick, untilMs = Infinity }: JournalProps): JSX.Element {
  const [tab, setTab] = useState<Tab>('All');
  const shown = selectEntries(cluster.entries, tab, untilMs);
  return (
    <div class="panel journal">
      <div class="head">
        <h2>Event log</h2>
        <div class="tabs" role="group" aria-label="Filter events">
          {TABS.map((name) => (
            <button key={name} aria-pressed={tab === name} onClick={() => setTab(name)}>
              {name}
            </button>
          ))}
        </div>
      </div>
      <ol>
        {shown.map((entry) => (
          <Entry key={`${entry.timeMs} ${entry.node} ${entry.text}`} {...{ entry, cluster, pick }} />
        ))}
        {shown.length === 0 && (
          <li class="none">
            {cluster.nodes.size === 1
              ? 'Migrations will appear here after you add a second node.'
              : 'No events yet.'}
          </li>
        )}
      </ol>
    </div>
  );
}

function Entry({
  entry: { timeMs, kind, text, migration, pid },
  cluster,
  pick,
}: {
  readonly entry: EntryRow;
  readonly cluster: Cluster;
  readonly pick: (picked: Picked) => void;
}): JSX.Element {
  const content =
    migration === undefined ? (
      <span class="words">{text}</span>
    ) : (
      <span class="words">
        <b>{migration.comm}</b> {cluster.name(migration.source)} <span class="arrow">→</span>{' '}
        {cluster.name(migration.target)}
        <span class="ms">{migration.downtimeMs} ms</span>
        <small>{reasonOf(migration.reason, pid)}</small>
      </span>
    );
  const Frame = pid === 0 ? 'div' : 'button';
  return (
    <li class={kind}>
      <Frame class="entry" onClick={pid === 0 ? undefined : () => pick({ pid })}>
        <time>{formatClock(timeMs)}</time>
        {content}
      </Frame>
    </li>
  );
}
