// The drop-down menu of less common process actions on krgview's page: migrate to the best node, and send a
// signal.
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Actions, SignalName } from '../actions';

export function MoreActions({
  pids,
  actions,
}: {
  readonly pids: readonly number[];
  readonly actions: Actions;
}): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const signal = (name: SignalName, className = ''): JSX.Element => (
    <button
      class={className}
      onClick={() => {
        setOpen(false);
        void actions.signal(pids, name);
      }}
    >
      {name}
    </button>
  );
  return (
    <span class="more">
      <button aria-label="More actions" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        ···
      </button>
      {isOpen && (
        <span class="drop">
          <button
            onClick={() => {
              setOpen(false);
              void actions.migrate(pids, 'balance');
            }}
          >
            Migrate to best node <kbd>B</kbd>
          </button>
          {signal('Stop')}
          {signal('Continue')}
          <hr />
          {signal('Terminate', 'bad')}
          {signal('Kill', 'bad')}
        </span>
      )}
    </span>
  );
}
