// The status messages of krgview's page: a hint when there is nothing to draw, and a banner when the data is
// stale.
import type { ComponentChildren, JSX } from 'preact';
import { formatSentence } from './model/format';
import type { ConnectionState } from './server';

interface EmptyProps {
  readonly connection: ConnectionState;
  readonly agentError: string;
  readonly nodes: number;
  /** No active processes. */
  readonly isQuiet: boolean;
}

/** Explains why the page is empty and what to do next. Renders nothing if no hint applies. */
export function Empty({ connection, agentError, nodes, isQuiet }: EmptyProps): JSX.Element | null {
  if (connection === 'unauthenticated')
    return (
      <EmptyState title="Open the URL that krgview prints">
        Each URL works once and expires after a minute. Press Enter in the krgview terminal for a new URL.
      </EmptyState>
    );
  if (nodes === 0) {
    if (agentError === '')
      return <EmptyState title="Connecting to the agent">Loading the cluster state…</EmptyState>;
    return (
      <EmptyState title="Cannot reach the agent on this machine" command="sudo systemctl start krgd">
        {formatSentence(agentError)} This page will reconnect after you start the agent:
      </EmptyState>
    );
  }
  if (!isQuiet || nodes > 6) return null;
  if (nodes === 1)
    return (
      <EmptyState title="This cluster has one node" command="krgadm token create">
        To add a node, create a join token and run the printed command on the new machine:
      </EmptyState>
    );
  return (
    <EmptyState title="No active processes" command="krgrun ./render.sh">
      Start a program with krgrun on any node, and krg will balance the load:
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

/** Warns that the displayed data is stale, because krgview or the agent does not respond. */
export function Banner({ connection, agentError, lastUpdateMs, nodes }: BannerProps): JSX.Element | null {
  if (connection === 'ended')
    return (
      <p class="banner" role="status">
        <b>krgview has exited.</b> Restart krgview and open the URL that it prints.
      </p>
    );
  if (nodes === 0 || (connection !== 'lost' && agentError === '')) return null;
  const ageS = Math.max(1, Math.round((Date.now() - lastUpdateMs) / 1000));
  return (
    <p class="banner" role="status">
      <b>{connection === 'lost' ? 'krgview is not responding.' : 'The agent is not responding.'}</b>{' '}
      {connection === 'lost' ? 'Is it still running?' : formatSentence(agentError)} The data shown is {ageS} s
      old. Reconnecting…
    </p>
  );
}
