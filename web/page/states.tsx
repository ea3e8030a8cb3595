// What stands where there is nothing to see, or nothing new: one sentence that helps.
import type { ComponentChildren, JSX } from 'preact';
import { formatSentence } from './model/format';
import type { ConnectionState } from './server';

interface EmptyProps {
  readonly connection: ConnectionState;
  readonly agentError: string;
  readonly nodes: number;
  /** Nothing computes. */
  readonly isQuiet: boolean;
}

export function Empty({ connection, agentError, nodes, isQuiet }: EmptyProps): JSX.Element | null {
  if (connection === 'stranger')
    return (
      <EmptyState title="This page opens with the address that krgview prints">
        Each address opens once, within a minute. Press Enter where krgview runs: it prints a new one.
      </EmptyState>
    );
  if (nodes === 0) {
    if (agentError === '')
      return <EmptyState title="Asking the agent">The cluster appears here in a moment.</EmptyState>;
    return (
      <EmptyState title="No agent answers on this machine" command="sudo systemctl start krgd">
        {agentError}. This starts it, and the page goes on by itself:
      </EmptyState>
    );
  }
  if (!isQuiet || nodes > 6) return null;
  if (nodes === 1)
    return (
      <EmptyState title="One machine, and room for more" command="krgadm token create">
        This prints the line that adds another one:
      </EmptyState>
    );
  return (
    <EmptyState title="Nothing computes" command="krgrun ./render.sh">
      Start a program on any of these machines, and it finds room by itself:
    </EmptyState>
  );
}

function EmptyState({
  title,
  command,
  children,
}: {
  readonly title: string;
  readonly command?: string;
  readonly children: ComponentChildren;
}): JSX.Element {
  return (
    <div class="empty">
      <h2>{title}</h2>
      <p>{children}</p>
      {command !== undefined && <code>{command}</code>}
    </div>
  );
}

interface BannerProps {
  readonly connection: ConnectionState;
  readonly agentError: string;
  readonly lastUpdateMs: number;
  readonly nodes: number;
}

/** Says that what one sees is old. */
export function Banner({ connection, agentError, lastUpdateMs, nodes }: BannerProps): JSX.Element | null {
  if (connection === 'ended')
    return (
      <p class="banner" role="status">
        <b>krgview has ended.</b> Start it again, and open the address that it prints.
      </p>
    );
  if (nodes === 0 || (connection !== 'lost' && agentError === '')) return null;
  const ageS = Math.max(1, Math.round((Date.now() - lastUpdateMs) / 1000));
  return (
    <p class="banner" role="status">
      <b>{connection === 'lost' ? 'krgview does not answer.' : 'The agent does not answer.'}</b>{' '}
      {connection === 'lost' ? 'Is it still running?' : formatSentence(agentError)} What you see is {ageS} s
      old; this page goes on by itself.
    </p>
  );
}
