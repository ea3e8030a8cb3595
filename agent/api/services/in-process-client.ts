// An in-process client of the Local gRPC service, for the commands that the agent runs itself
// (command-server.ts). Requests go through the same encoding, validation and permission checks as requests
// that arrive over a socket.
import { EventEmitter } from 'node:events';
import { status, type ServiceError } from '@grpc/grpc-js';
import type { LocalClient } from '../../../proto';
import { validateMessage, requestTypes } from '../../../proto/validate';
import { enqueueFairly } from '../../cluster/rpc/fair-queue';
import { guardHandlers, type CallError, type ServiceBinding } from '../../cluster/rpc/handlers';

type Callback = (error: Partial<ServiceError> | null, reply?: unknown) => void;
type Handler = (call: InProcessCall, callback: Callback) => void;

/** The subset of a gRPC server call that the handlers use. */
class InProcessCall extends EventEmitter {
  cancelled = false;

  constructor(readonly request: unknown) {
    super();
  }

  getPeer(): string {
    return 'local';
  }

  cancel(): void {
    this.cancelled = true;
    this.emit('cancelled');
  }
}

const types = requestTypes('Local');

/**
 * Creates a client that calls the service's handlers directly.
 *
 * @param caller the key under which the calls are scheduled in the fair queue (fair-queue.ts)
 * @param disconnected resolves when nobody waits for replies any longer; open calls are then cancelled
 * @param isAffordable decides whether a reply of that size may be delivered; if not, the call's callback is
 *   never invoked
 */
export function createInProcessClient(
  { service, handlers }: ServiceBinding,
  caller: string,
  disconnected: Promise<void>,
  isAffordable: (method: string, bytes: number) => boolean,
): LocalClient {
  const guarded = guardHandlers({ service, handlers }, caller);
  const methods = Object.entries(service).map(([name, method]) => {
    const invoke = (request: unknown, ...rest: readonly unknown[]): void => {
      const callback = rest.at(-1) as Callback;
      const { deadline } = (rest.length > 1 ? rest[0] : {}) as { readonly deadline?: number };
      const call = new InProcessCall(method.requestDeserialize(method.requestSerialize(request)));
      const finish = onceOnly(callback);
      const validationError = validateMessage(types[name] ?? '', call.request);
      if (validationError !== undefined)
        return finish({ code: status.INVALID_ARGUMENT, details: `${name}: ${validationError}` });
      const timer =
        deadline === undefined
          ? undefined
          : setTimeout(() => {
              finish({ code: status.DEADLINE_EXCEEDED, details: 'deadline exceeded' });
              call.cancel();
            }, deadline - Date.now());
      void disconnected.then(() => call.cancel());
      (guarded[name] as unknown as Handler)(call, (error, reply) => {
        clearTimeout(timer);
        if (error !== null) return finish(error);
        // The command's processing of the reply also runs in the caller's slot of the fair queue.
        enqueueFairly(caller, () => {
          const bytes = method.responseSerialize(reply);
          if (isAffordable(name, bytes.length)) finish(null, method.responseDeserialize(bytes));
        });
      });
    };
    return [method.originalName ?? name, invoke];
  });
  return Object.fromEntries(methods) as LocalClient;
}

function onceOnly(
  callback: Callback,
): (error: Partial<ServiceError> | CallError | null, reply?: unknown) => void {
  let isPending = true;
  return (error, reply) => {
    if (isPending) callback(error, reply);
    isPending = false;
  };
}
