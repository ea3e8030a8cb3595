// Limits the concurrent calls of a method that scans all processes. Other nodes request scans for their users, and
// abandon a call after a timeout while the scan continues here. On a slow node, such scans would otherwise pile up.
import type { EventEmitter } from 'node:events';
import type { UntypedHandleCall } from '@grpc/grpc-js';
import { toInternalError } from './handlers';

const MAX_RUNNING_SCANS = 4;

type Handler = (call: EventEmitter, respond: (...reply: unknown[]) => void) => void;

/** Wraps a unary handler, so that further calls wait while a few calls are running. A canceled call leaves the queue. */
export function withScanQueue(handle: UntypedHandleCall): UntypedHandleCall {
  const waiting = new Set<() => void>();
  let runningCount = 0;
  const startNext = (): void => {
    const [scan] = waiting;
    if (scan === undefined || runningCount === MAX_RUNNING_SCANS) return;
    waiting.delete(scan);
    runningCount++;
    scan();
  };
  const queued: Handler = (call, respond) => {
    const finish: typeof respond = (...reply) => {
      respond(...reply);
      runningCount--;
      setImmediate(startNext);
    };
    const scan = (): void => {
      try {
        (handle as Handler)(call, finish);
      } catch (error) {
        finish(toInternalError(error));
      }
    };
    waiting.add(scan);
    call.on('cancelled', () => waiting.delete(scan));
    startNext();
  };
  return queued as UntypedHandleCall;
}
