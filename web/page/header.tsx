// The header of krgview's page (cluster totals, search field, load balancing switch and theme button), and
// the color legend below the nodes.
import type { JSX } from 'preact';
import type { NodeRow, ProcessRow, ViewerRow } from '../wire';
import { computeTotals } from './model/cluster';

interface HeaderProps {
  readonly nodes: readonly NodeRow[];
  readonly processes: readonly ProcessRow[];
  readonly viewer: ViewerRow;
  readonly text: string;
  readonly theme: string;
  readonly onText: (text: string) => void;
  /** Searches all processes, including idle ones. An empty query lists the active processes. */
  readonly onSearch: (query: string) => void;
  readonly onBalance: (on: boolean) => void;
  readonly onTheme: (theme: string) => void;
}

const THEME = 'krg-theme';

/** Applies and returns the theme that was chosen in this tab before a reload, or '' if none was chosen. */
export function chosenTheme(): string {
  const theme = sessionStorage.getItem(THEME) ?? '';
  if (theme !== '') document.documentElement.dataset['theme'] = theme;
  return theme;
}

export function Header(props: HeaderProps): JSX.Element {
  const { nodes, processes, viewer, text, theme, onText, onSearch, onBalance, onTheme } = props;
  const isBalancing = nodes.some((node) => node.isBalancing);
  const refusal = viewer.refused['Balance'];
  const toggleTheme = (): void => {
    const isDark = theme === '' ? matchMedia('(prefers-color-scheme: dark)').matches : theme === 'dark';
    const next = isDark ? 'light' : 'dark';
    document.documentElement.dataset['theme'] = next;
    sessionStorage.setItem(THEME, next);
    onTheme(next);
  };
  return (
    <header>
      <Logo />
      <Summary nodes={nodes} processes={processes} onSearch={onSearch} />
      <label class="search">
        <input
          type="search"
          placeholder="Find a program, PID or node"
          aria-label="Find a program, PID or node"
          value={text}
          onInput={({ currentTarget }) => onText(currentTarget.value)}
          onKeyDown={({ key }) => key === 'Enter' && text.trim() !== '' && onSearch(text.trim())}
        />
        <kbd>/</kbd>
      </label>
      <button
        class="switch"
        role="switch"
        aria-checked={isBalancing}
        aria-label="Balancing"
        disabled={refusal !== undefined}
        title={refusal ?? 'Turn automatic load balancing on or off for all nodes'}
        onClick={() => onBalance(!isBalancing)}
      >
        <span>Balancing</span>
        <i />
      </button>
      <button class="icon" onClick={toggleTheme} aria-label="Switch between light and dark theme">
        <svg viewBox="0 0 16 16">
          <path d="M8 1.5a6.5 6.5 0 1 0 0 13z" fill="currentColor" />
          <circle cx="8" cy="8" r="6" fill="none" stroke="currentColor" stroke-width="1.4" />
        </svg>
      </button>
    </header>
  );
}

function Logo(): JSX.Element {
  return (
    <h1>
      <svg viewBox="0 0 20 20" aria-hidden="true">
        <rect x="1" y="15.5" width="18" height="3" rx="1" class="m0" />
        <rect x="1" y="9.5" width="11" height="4.5" rx="1.2" class="m1" />
        <rect x="13" y="9.5" width="6" height="4.5" rx="1.2" class="m2" />
        <rect x="1" y="3.5" width="7" height="4.5" rx="1.2" class="m3" />
      </svg>
      krg
    </h1>
  );
}

function Summary({
  nodes,
  processes,
  onSearch,
}: Pick<HeaderProps, 'nodes' | 'processes' | 'onSearch'>): JSX.Element {
  if (nodes.length === 0) return <p class="summary" />;
  const { activeCount, queuedCount, usedCpus, cpus, remoteCount, balanced } = computeTotals(nodes, processes);
  return (
    <p class="summary">
      <button title="List active processes, busiest first" onClick={() => onSearch('')}>
        <b>{activeCount}</b> active
      </button>
      {queuedCount > 0 && (
        <span title="Jobs of krgrun --queue that wait for a CPU or for memory">
          <b>{queuedCount}</b> queued
        </span>
      )}
      <span>
        <b>{usedCpus}</b> of {cpus} CPUs
      </span>
      <span class="wide">
        <b>{remoteCount}</b> remote
      </span>
      <span class="wide" title="100% means that all nodes have the same load per CPU">
        <b>{balanced}%</b> balanced
      </span>
    </p>
  );
}

interface LegendProps {
  readonly nodes: readonly NodeRow[];
  readonly hues: ReadonlyMap<number, number>;
  readonly highlighted: number | undefined;
  readonly onHighlight: (home: number | undefined) => void;
}

/**
 * Shows the color of each home node (the node where a process started). Hovering over an entry dims the
 * processes of all other home nodes.
 */
export function Legend({ nodes, hues, highlighted, onHighlight }: LegendProps): JSX.Element | null {
  const homes = nodes.filter(({ id }) => hues.has(id));
  if (nodes.length < 2 || homes.length === 0) return null;
  return (
    <p class="legend">
      Home node
      {homes.map(({ id, name }) => (
        <button
          key={id}
          aria-pressed={highlighted === id}
          onMouseEnter={() => onHighlight(id)}
          onMouseLeave={() => onHighlight(undefined)}
          onFocus={() => onHighlight(id)}
          onBlur={() => onHighlight(undefined)}
        >
          <i class={`h${hues.get(id)}`} />
          {name}
        </button>
      ))}
      {nodes.length > homes.length && (
        <span>
          <i class="hn" />
          other
        </span>
      )}
    </p>
  );
}
