// The dialog for choosing a migration target on krgview's page: the keyboard and touch alternative to
// dragging. Eligible nodes come first, least loaded at the top. The other nodes are grayed out and show the
// reason.
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { DestinationsResponse, NodeRow } from '../wire';
import type { Cluster } from './model/cluster';
import { query } from './server';

interface MenuProps {
  readonly pids: readonly number[];
  readonly cluster: Cluster;
  readonly onClose: () => void;
  readonly onMigrate: (target: string) => void;
}

export function Menu({ pids, cluster, onClose, onMigrate }: MenuProps): JSX.Element {
  const [text, setText] = useState('');
  const [at, setAt] = useState(0);
  const [destinations, setDestinations] = useState<DestinationsResponse>({ cantmove: '', reasons: {} });
  const input = useRef<HTMLInputElement>(null);
  const process = cluster.processes.get(pids[0] ?? 0);
  useEffect(() => {
    input.current?.focus();
    void query<DestinationsResponse>('destinations', { pid: pids[0] ?? 0 }).then((answer) =>
      setDestinations(answer.ok ? answer : { cantmove: answer.message, reasons: {} }),
    );
  }, []);
  const refusalOf = ({ id }: NodeRow): string => {
    if (destinations.cantmove !== '') return destinations.cantmove;
    return pids.length === 1 && id === process?.node ? 'current node' : (destinations.reasons[id] ?? '');
  };
  const nodes = ranked(cluster.ordered, text, refusalOf);
  const pick = (node: NodeRow | undefined): void => {
    if (node !== undefined && refusalOf(node) === '') onMigrate(node.name);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    event.stopPropagation(); // keeps the page's global shortcuts from handling the key
    const handler = {
      ArrowDown: () => setAt(Math.min(nodes.length - 1, at + 1)),
      ArrowUp: () => setAt(Math.max(0, at - 1)),
      Enter: () => pick(nodes[at]),
      Escape: onClose,
    }[event.key];
    if (handler === undefined) return;
    event.preventDefault();
    handler();
  };
  const name = pids.length > 1 ? `${pids.length} processes` : (process?.comm ?? String(pids[0]));
  return (
    <div class="veil" onPointerDown={(event) => event.target === event.currentTarget && onClose()}>
      <div class="menu" role="dialog" aria-modal="true" aria-label={`Migrate ${name} to another node`}>
        <input
          ref={input}
          placeholder={`Migrate ${name} to`}
          aria-label={`Migrate ${name} to`}
          value={text}
          role="combobox"
          aria-expanded="true"
          aria-controls="targets"
          aria-activedescendant={`target-${nodes[at]?.id}`}
          onInput={({ currentTarget }) => {
            setText(currentTarget.value);
            setAt(0);
          }}
          onKeyDown={onKeyDown}
        />
        {destinations.cantmove !== '' && <p class="stuck">Cannot migrate: {destinations.cantmove}</p>}
        <ul id="targets" role="listbox" aria-label="Nodes">
          {nodes.map((node, index) => (
            <li
              key={node.id}
              id={`target-${node.id}`}
              role="option"
              aria-selected={index === at}
              aria-disabled={refusalOf(node) !== ''}
              onPointerMove={() => setAt(index)}
              onClick={() => pick(node)}
            >
              <b>{node.name}</b>
              {refusalOf(node) === '' ? <LoadBar node={node} /> : <span class="why">{refusalOf(node)}</span>}
            </li>
          ))}
        </ul>
      </div>
    </div>
  );
}

function LoadBar({ node: { load, cpus } }: { readonly node: NodeRow }): JSX.Element {
  return (
    <>
      <span class="bar">
        <i style={{ width: `${Math.min(100, (100 * load) / cpus)}%` }} />
      </span>
      <span class="num">
        {load.toFixed(1)} / {cpus}
      </span>
    </>
  );
}

function ranked(nodes: readonly NodeRow[], text: string, refusalOf: (node: NodeRow) => string): NodeRow[] {
  const rank = (node: NodeRow): number => (refusalOf(node) === '' ? node.load / node.cpus : Infinity);
  return nodes
    .filter(({ name }) => name.toLowerCase().includes(text.toLowerCase()))
    .map((node) => ({ node, at: rank(node) }))
    .sort((a, b) => (a.at === b.at ? 0 : a.at - b.at))
    .map(({ node }) => node);
}
