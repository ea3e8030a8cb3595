// The side panel of krgview's page for a selection of several processes.
import type { JSX } from 'preact';
import { Head, type PanelProps } from './panel';
import { MoreActions } from './more-actions';
import { Rows } from './rows';

export function MultiSelectionPanel({
  pids,
  ...props
}: PanelProps & { readonly pids: readonly number[] }): JSX.Element {
  const { cluster, actions, close, onMigrate } = props;
  const processes = pids.flatMap((pid) => cluster.processes.get(pid) ?? []);
  return (
    <div class="panel">
      <Head title={`${pids.length} processes`} close={close} />
      <div class="acts">
        <button class="main" onClick={() => onMigrate(pids)}>
          Migrate <kbd>M</kbd>
        </button>
        <button onClick={() => void actions.migrate(pids, 'home')}>
          Send home <kbd>H</kbd>
        </button>
        <button onClick={() => void actions.lock(pids)}>
          Lock <kbd>L</kbd>
        </button>
        <MoreActions pids={pids} actions={actions} />
      </div>
      <Rows {...props} processes={processes} about={({ node }) => cluster.name(node)} />
    </div>
  );
}
