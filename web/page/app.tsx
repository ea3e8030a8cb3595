// The root Preact component of krgview's page (krg's web UI). Holds the shared UI state, follows the server's
// feed of cluster updates, and lays out the header, the nodes, the side panel and the footer.
import type { JSX } from 'preact';
import { useEffect, useMemo, useReducer, useRef, useState } from 'preact/hooks';
import type { FeedMessage } from '../wire';
import { Actions, type Toast } from './actions';
import { Footer } from './footer';
import { chosenTheme, Header } from './header';
import { isTyping, handleKey, type KeyActions } from './keys';
import { Machines } from './machines';
import { Menu } from './menu';
import { Cluster, MIN_BUSY_DEMAND } from './model/cluster';
import type { Snapshot } from './model/history';
import { Toasts } from './toasts';
import { Details } from './panels/details';
import { useSelection } from './selection';
import { authenticate, followFeed, nextHashChange, type ConnectionState } from './server';

export function App(): JSX.Element {
  const [cluster, connection] = useCluster();
  const [toasts, setToasts] = useState<readonly Toast[]>([]);
  const actions = useMemo(() => new Actions(cluster, setToasts), []);
  const selection = useSelection();
  const [snapshot, setSnapshot] = useState<Snapshot>();
  const [menu, setMenu] = useState<readonly number[]>();
  const [text, setText] = useState('');
  const [theme, setTheme] = useState(chosenTheme);
  const [focus, setFocus] = useState<number>();

  const nodes = snapshot?.nodes ?? cluster.ordered;
  const processes = snapshot?.processes ?? cluster.shown;
  const hues = cluster.colors(processes);
  const color = (home: number): string => (hues.has(home) ? `h${hues.get(home)}` : 'hn');
  const hasFocus = focus !== undefined && cluster.processes.has(focus);
  const tabStop = hasFocus ? focus : processes.find(({ demand }) => demand >= MIN_BUSY_DEMAND)?.pid;
  const chosen = selection.picked.size > 0 ? [...selection.picked] : hasFocus ? [focus] : [];
  const withChosen = (action: (pids: readonly number[]) => void) => (): void => {
    if (chosen.length > 0) action(chosen);
  };
  useKeys({
    pick: selection.pick,
    escape: () => {
      selection.close();
      setText('');
      if (isTyping()) (document.activeElement as HTMLElement).blur();
    },
    letters: {
      '/': () => document.querySelector<HTMLInputElement>('.search input')?.focus(),
      m: withChosen(setMenu),
      h: withChosen((pids) => void actions.migrate(pids, 'home')),
      b: withChosen((pids) => void actions.migrate(pids, 'balance')),
      l: withChosen((pids) => void actions.lock(pids)),
    },
  });
  const closeMenu = (): void => {
    setMenu(undefined);
    document.querySelector<HTMLElement>(`.brick[data-pid="${menu?.[0]}"]`)?.focus();
  };
  return (
    <>
      <Header
        {...{ nodes, processes, text, theme }}
        viewer={cluster.viewer}
        onText={setText}
        onSearch={selection.search}
        onBalance={(on) => void actions.balance(on)}
        onTheme={setTheme}
      />
      <main class={selection.isOpen ? 'open' : ''}>
        <Machines
          {...{ cluster, actions, selection, connection, snapshot, text, hues, color }}
          focus={tabStop}
          onFocus={setFocus}
        />
        <aside aria-label="Details">
          <Details {...{ cluster, actions, color, snapshot }} {...selection} onMigrate={setMenu} />
        </aside>
      </main>
      <Footer
        {...{ cluster, theme, snapshot, selection }}
        isLive={connection === 'live'}
        onSnapshot={setSnapshot}
      />
      {menu !== undefined && (
        <Menu
          pids={menu}
          cluster={cluster}
          onClose={closeMenu}
          onMigrate={(target) => {
            closeMenu();
            void actions.migrate(menu, target);
          }}
        />
      )}
      <Toasts toasts={toasts} onDismiss={(toast) => actions.dismiss(toast)} />
    </>
  );
}

/** Returns the live cluster model and the connection state. Each feed message triggers a re-render. */
function useCluster(): readonly [Cluster, ConnectionState] {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const [connection, setConnection] = useState<ConnectionState>('asking');
  const cluster = useMemo(() => new Cluster(), []);
  useEffect(() => {
    const connect = async (): Promise<never> => {
      for (;;) {
        const hasKeys = await authenticate().catch(() => false);
        if (hasKeys) await followFeed(onMessage, onStateChange);
        else setConnection('unauthenticated');
        await nextHashChange();
      }
    };
    const onMessage = (message: FeedMessage): void => {
      cluster.apply(message, Date.now());
      redraw(0);
    };
    const onStateChange = (next: ConnectionState): void => {
      // Every feed reply reports 'live', so a heartbeat without changes also marks the data as current.
      if (next === 'live' && cluster.agentError === '') cluster.lastUpdateMs = Date.now();
      setConnection(next);
    };
    void connect();
  }, []);
  return [cluster, connection];
}

function useKeys(actions: KeyActions): void {
  const latest = useRef(actions);
  latest.current = actions;
  useEffect(() => {
    const listen = (event: KeyboardEvent): void => handleKey(event, latest.current);
    addEventListener('keydown', listen);
    return () => removeEventListener('keydown', listen);
  }, []);
}
