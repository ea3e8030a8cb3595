// What is picked on the page: processes, a machine, or what was sought.
import { useRef, useState } from 'preact/hooks';
import type { Picked } from './stage/drag';

export interface Selection {
  readonly picked: ReadonlySet<number>;
  readonly node: number | undefined;
  /** Words that were sought among all processes; '': all that compute. */
  readonly query: string | undefined;
  /** On a phone: what stands beside the machines elsewhere is shown. */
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
  // Those who listen to the stage keep what they got at first.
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
