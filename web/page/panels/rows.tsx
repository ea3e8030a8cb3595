// A list of processes for the side panels of krgview's page. Clicking a row opens the panel of that process.
import type { JSX } from 'preact';
import type { ProcessRow } from '../../wire';
import type { PanelProps } from './panel';

const MAX_ROWS = 200;

interface RowsProps extends Pick<PanelProps, 'color' | 'pick'> {
  readonly processes: readonly ProcessRow[];
  /** Returns the text for the end of a process's row. */
  readonly about: (process: ProcessRow) => string;
}

export function Rows({ processes, about, color, pick }: RowsProps): JSX.Element {
  return (
    <ul class="rows">
      {processes.slice(0, MAX_ROWS).map((process) => (
        <li key={process.pid}>
          <button onClick={() => pick({ pid: process.pid })}>
            <i class={`dot ${color(process.home)}`} />
            <b>{process.comm}</b>
            <span>{process.pid}</span>
            <span>{about(process)}</span>
          </button>
        </li>
      ))}
    </ul>
  );
}
