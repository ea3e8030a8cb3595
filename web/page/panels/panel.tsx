// The props and the heading that the side panels of krgview's page share.
import type { JSX } from 'preact';
import type { Actions } from '../actions';
import type { Cluster } from '../model/cluster';
import type { Picked } from '../stage/drag';

export interface PanelProps {
  readonly cluster: Cluster;
  readonly actions: Actions;
  /** Returns the CSS class for the color of a home node (the node where a process started). */
  readonly color: (home: number) => string;
  readonly pick: (picked: Picked) => void;
  readonly close: () => void;
  /** Opens the dialog for choosing a migration target. */
  readonly onMigrate: (pids: readonly number[]) => void;
}

/**
 * A panel's heading, with a close button. `about` is a subtitle; `dot` is the CSS class of a color marker.
 */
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
