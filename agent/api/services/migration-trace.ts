// Logs the main calls (those in SUCCESS_TEXT) that this node serves as the source or target of a migration.
// Every line carries the migration ID, which is the same on all nodes, so that a migration attempt can be
// traced.
import type { handleUnaryCall } from '@grpc/grpc-js';
import type { PeerHandlers, TreeRef__Output } from '../../../proto';
import { formatMigrationId, type Logger } from '../../platform/daemon/log';

/** The log text for each successful call, appended to the PID of the process tree. */
const SUCCESS_TEXT = {
  Describe: 'passed preflight',
  Dump: 'frozen and dumped',
  Thaw: 'thawed on the source',
  Discard: 'discarded on the source',
  Prepare: 'accepted by the target',
  FinishTransfer: 'fully transferred',
  AwaitPaused: 'restored and paused',
  StillPaused: 'still paused',
  Resume: 'resumed on the target',
  Abort: 'aborted on the target',
} as const;
type TracedMethod = keyof typeof SUCCESS_TEXT;

interface Refusable {
  readonly refusal?: { readonly message?: string } | null;
}

/** Wraps the Peer service's handlers so that each call in SUCCESS_TEXT writes a log line. */
export function withTrace(handlers: PeerHandlers, log: Logger): PeerHandlers {
  const { Describe, Dump, Thaw, Discard, Prepare, FinishTransfer, AwaitPaused, StillPaused, Resume, Abort } =
    handlers;
  const identity = <Ref extends TreeRef__Output>(ref: Ref): Ref => ref;
  return {
    ...handlers,
    Describe: traceHandler('Describe', log, identity, Describe),
    Dump: traceHandler('Dump', log, ({ tree }) => tree, Dump),
    Thaw: traceHandler('Thaw', log, identity, Thaw),
    Discard: traceHandler('Discard', log, identity, Discard),
    Prepare: traceHandler('Prepare', log, ({ description }) => description?.tree, Prepare),
    FinishTransfer: traceHandler('FinishTransfer', log, identity, FinishTransfer),
    AwaitPaused: traceHandler('AwaitPaused', log, identity, AwaitPaused),
    StillPaused: traceHandler('StillPaused', log, identity, StillPaused),
    Resume: traceHandler('Resume', log, identity, Resume),
    Abort: traceHandler('Abort', log, identity, Abort),
  };
}

// The reply is sent before the line is logged, because the migrating process may be frozen and logging would
// add to its downtime.
function traceHandler<Request, Reply extends Refusable>(
  name: TracedMethod,
  log: Logger,
  treeRefOf: (request: Request) => TreeRef__Output | null | undefined,
  handle: handleUnaryCall<Request, Reply>,
): handleUnaryCall<Request, Reply> {
  return (call, callback) => {
    const startMs = performance.now();
    handle(call, (error, reply, ...rest) => {
      callback(error, reply, ...rest);
      const { pid = 0, migrationId = 0 } = treeRefOf(call.request) ?? {};
      if (migrationId > 0)
        log.info(
          { pid, migration: formatMigrationId(migrationId), ms: Math.round(performance.now() - startMs) },
          formatCallResult(name, pid, error?.details ?? reply?.refusal?.message),
        );
    });
  };
}

/**
 * Formats the log line for a completed call. `refusalMessage` is undefined or empty if the call succeeded.
 */
export function formatCallResult(
  name: TracedMethod,
  pid: number,
  refusalMessage: string | undefined,
): string {
  return refusalMessage === undefined || refusalMessage === ''
    ? `${pid} ${SUCCESS_TEXT[name]}`
    : `${name} of ${pid}: ${refusalMessage}`;
}
