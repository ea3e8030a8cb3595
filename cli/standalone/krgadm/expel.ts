// `krgadm nodes expel` and `drain`, `mosctl expel` and `krgadm node bring`: migrate processes off a node or
// back to their home node. The commands print where each process went, and why any process stayed.
import type { DrainEvent__Output as ExpelEvent, DrainRequest } from '../../../proto';
import { withAgent } from '../connection';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { withProgress } from '../../in-agent/progress';
import { DrainProgress } from './drain-progress';

export interface ExpelOptions {
  readonly all?: boolean;
  /** Migrate only the guests. */
  readonly guests?: boolean;
}

/** The phrases of the summary line, which follow the node's name. */
interface OutcomeLabels {
  /** The start of the progress line. */
  readonly action: string;
  readonly migratedVerb: string;
  readonly done: string;
  readonly notDone: string;
  /** The phrase that follows the number of migratable processes that did not migrate. */
  readonly staying: string;
}

const DRAINED: OutcomeLabels = {
  action: 'draining',
  migratedVerb: 'migrated',
  done: 'drained',
  notDone: 'not drained',
  staying: 'remaining',
};
const WITHOUT_GUESTS: OutcomeLabels = {
  action: 'expelling guests',
  migratedVerb: 'migrated',
  done: 'has no guests',
  notDone: 'still has guests',
  staying: 'remaining',
};
const AT_HOME: OutcomeLabels = {
  action: 'bringing processes home',
  migratedVerb: 'returned',
  done: 'has no remote processes',
  notDone: 'still has remote processes',
  staying: 'still remote',
};

/** Counters of a drain in progress. */
interface Progress {
  node: string;
  treeCount: number;
  migratedCount: number;
  /**
   * The processes that stayed: `migratable` counts those that could migrate, and `pinned` those that cannot.
   */
  migratable: number;
  pinned: number;
  checkpointedCount: number;
}

/**
 * Drains a node. Returns exit status 0 if no migratable process remains. After SIGINT, running migrations
 * finish, no new migration starts, and the exit status is 1.
 */
export function expelNode(
  node: string,
  { all = false, guests = false }: ExpelOptions,
  terminal: Terminal,
): Promise<number> {
  return guests ? expelGuests(node, terminal) : runDrain({ node, all }, DRAINED, terminal);
}

/**
 * Migrates only the guests (processes of other home nodes) off a node. Returns exit status 0 if no migratable
 * guest remains.
 */
export function expelGuests(node: string, terminal: Terminal): Promise<number> {
  return runDrain({ node, guestsOnly: true }, WITHOUT_GUESTS, terminal);
}

/**
 * Migrates the guests off a node that goes offline in `deadlineMs`, and checkpoints what stays. Returns exit
 * status 0 if no guest remains and the node's own jobs are checkpointed.
 */
export function saveGuests(node: string, deadlineMs: number, terminal: Terminal): Promise<number> {
  return runDrain({ node, guestsOnly: true, deadlineMs }, DRAINED, terminal);
}

/**
 * Brings a node's processes back from other nodes. Returns exit status 0 if no migratable process remains on
 * another node.
 */
export function bringHome(node: string, terminal: Terminal): Promise<number> {
  return runDrain({ node, bringHome: true }, AT_HOME, terminal);
}

async function runDrain(
  request: DrainRequest & { readonly node: string },
  labels: OutcomeLabels,
  terminal: Terminal,
): Promise<number> {
  const progress: Progress = {
    node: request.node,
    treeCount: 0,
    migratedCount: 0,
    migratable: 0,
    pinned: 0,
    checkpointedCount: 0,
  };
  const drainProgress = new DrainProgress(labels.action);
  const onEvent = (event: ExpelEvent): void => {
    drainProgress.record(request.node, event);
    printEvent(event, progress, terminal);
  };
  const stop = new AbortController();
  const interrupt = (): void => {
    stop.abort();
    terminal.print('interrupted; waiting for migrations in progress\n');
  };
  // A second SIGINT has its default effect and terminates krgadm; the agent then stops the drain.
  process.once('SIGINT', interrupt);
  try {
    const done = await withAgent((agent) =>
      withProgress(terminal, drainProgress.measure, agent.drain(request, onEvent, stop.signal)),
    );
    return done.ok
      ? printSummary(progress, labels, stop.signal.aborted, terminal)
      : reportRefusal(done.error, terminal);
  } finally {
    process.off('SIGINT', interrupt);
  }
}

function printEvent(event: ExpelEvent, progress: Progress, terminal: Terminal): void {
  if (event.nodeName !== '') progress.node = event.nodeName;
  if (event.treeCount > 0) progress.treeCount = event.treeCount;
  if (event.pid === 0) return;
  if (event.target !== '') {
    progress.migratedCount += 1;
    terminal.print(
      `${progress.migratedCount}/${progress.treeCount} ${event.pid} (${event.comm}) migrated to ${event.target}\n`,
    );
    return;
  }
  if (event.checkpointed) progress.checkpointedCount += 1;
  if (event.reason === '' && event.checkpointed)
    return terminal.print(`${event.pid} (${event.comm}) checkpointed\n`);
  progress[event.migratable ? 'migratable' : 'pinned'] += 1;
  const outcome = event.checkpointed ? 'checkpointed, but not migrated' : 'not migrated';
  terminal.print(`${event.pid} (${event.comm}) ${outcome}: ${event.reason}\n`);
}

function printSummary(
  { node, migratedCount, migratable, pinned, checkpointedCount }: Progress,
  { migratedVerb, done, notDone, staying }: OutcomeLabels,
  interrupted: boolean,
  terminal: Terminal,
): number {
  const checkpoints = checkpointedCount === 0 ? '' : `, ${checkpointedCount} checkpointed`;
  const summary = `${migratedCount} ${migratedCount === 1 ? 'process' : 'processes'} ${migratedVerb}${checkpoints}`;
  if (interrupted) terminal.print(`${node}: interrupted, ${summary}\n`);
  else if (migratable > 0) terminal.print(`${node} ${notDone}: ${summary}, ${migratable} ${staying}\n`);
  else if (pinned > 0) terminal.print(`${node}: ${summary}, ${pinned} not migratable\n`);
  else terminal.print(`${node} ${done}: ${summary}\n`);
  return interrupted || migratable > 0 ? 1 : 0;
}
