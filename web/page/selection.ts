// The selection state of krgview's page, which determines the side panel: some processes, one node, a
// search, or the event log.
import { useRef, useState } from 'preact/hooks';
import type { Picked } from './stage/drag';

export interface Selection {
  readonly picked: ReadonlySet<number>;
  readonly node: number | undefined;
  /** The submitted search query. '' lists all active processes; undefined means no search. */
  readonly query: string | undefined;
  /** Whether the side panel is open. Matters on a phone, where the panel is hidden by default. */
  readonly isOpen: boolean;
  readonly pick: (picked: Picked) => void;
  readonly search: (searchText: string) => void;
  readonly openJournal: (isOpen: boolean) => void;
  readonly close: () => void;
}

interface State {
  readonly picked: ReadonlySet<number>;
  readonly node?: number | undefined;
  readonly query?: string;
  readonly hasJournal: boolean;
}

const EMPTY_SELECTION: State = { picked: new Set(), hasJournal: false };

export function useSelection(): Selection {
  const [state, setState] = useState(EMPTY_SELECTION);
  // The callbacks must not change between renders, because the event listeners of the cluster drawing
  // (stage/) keep the callbacks from the first render.
  const { current: actions } = useRef({
    pick: (picked: Picked) => setState((before) => pickedFrom(before, picked)),
    search: (query: string) => setState({ ...EMPTY_SELECTION, query }),
    openJournal: (hasJournal: boolean) => setState({ ...EMPTY_SELECTION, hasJournal }),
    close: () => setState(EMPTY_SELECTION),
  });
  const { picked, node, query, hasJournal } = state;
  const isOpen = hasJournal || picked.size > 0 || node !== undefined || query !== undefined;
  return { ...actions, picked, node, query, isOpen };
}

function pickedFrom(before: State, { pid, node, isAdditive = false }: Picked): State {
  if (pid === undefined) return { ...EMPTY_SELECTION, node: node === before.node ? undefined : node };
  const picked = new Set(isAdditive ? before.picked : []);
  if (before.picked.has(pid) && (isAdditive || before.picked.size === 1)) picked.delete(pid);
  else picked.add(pid);
  return { ...EMPTY_SELECTION, picked };
}
