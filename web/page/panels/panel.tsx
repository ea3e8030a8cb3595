// What all panels have in common.
import type { JSX } from 'preact';
import type { Actions } from '../actions';
import type { Cluster } from '../model/cluster';
import type { Picked } from '../stage/drag';

export interface PanelProps {
  readonly cluster: Cluster;
  readonly actions: Actions;
  /** The class of a home's colour. */
  readonly color: (home: number) => string;
  readonly pick: (picked: Picked) => void;
  readonly close: () => void;
  /** Asks where to. */
  readonly onMigrate: (pids: readonly number[]) => void;
}

export function Head({
  title,
  about,
  dot,
  close,
}: {
  readonly title: string;
  readonly about?: string | number;
  readonly dot?: string;
  readonly close: () => void;
}): JSX.Element {
  return (
    <div class="head">
      {dot !== undefined && <i class={`dot ${dot}`} />}
      <h2>{title}</h2>
      <span class="pid">{about}</span>
      <button class="icon" aria-label="Close" onClick={close}>
        ×
      </button>
    </div>
  );
}
