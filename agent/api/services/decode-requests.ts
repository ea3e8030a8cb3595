// Bounds the time that the decoding of local users' requests takes, as the gate does for other machines. A scan
// limits the cost of one request (proto/wire-scan.ts), and each request is decoded in a turn of its user. A user
// could otherwise complete the requests of all open calls at once, and stall the agent for their total cost.
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type MethodDefinition,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import type { Service } from 'protobufjs/light';
import { protoSchema } from '../../../proto';
import { scanMessage } from '../../../proto/wire-scan';
import { enqueueFairly } from '../../cluster/rpc/fair-queue';
import type { ServiceBinding } from '../../cluster/rpc/handlers';

type Deserializer = MethodDefinition<unknown, unknown>['requestDeserialize'];

/** Enough for a task with 65,536 arguments, the most that the validation accepts, and 10,000 variables. */
const MAX_VALUES = 120_000;

function wrapDeserializers(
  binding: ServiceBinding,
  wrap: (deserialize: Deserializer, path: string) => Deserializer,
): ServiceBinding {
  const methods = Object.entries(binding.service).map(
    ([name, method]) =>
      [name, { ...method, requestDeserialize: wrap(method.requestDeserialize, method.path) }] as const,
  );
  return { ...binding, service: Object.fromEntries(methods) };
}

/** Wraps a service, so that the decoding of a request throws if the scan rejects the request. */
export function scanRequests(binding: ServiceBinding): ServiceBinding {
  return wrapDeserializers(binding, (deserialize, path) => (bytes) => {
    const [, service = '', name = ''] = /^\/krg\.(\w+)\/(\w+)$/.exec(path) ?? [];
    const type = (protoSchema.get(service) as Service | null)?.methods[name]?.resolvedRequestType;
    const problem = type ? scanMessage(type, bytes, MAX_VALUES) : `${path} is not in the schema`;
    if (problem !== undefined) throw new Error(problem);
    return deserialize(bytes);
  });
}

/** Wraps a service, so that grpc-js delivers a function that decodes the request. Needs `decodeInTurns`. */
export function deferDecoding(binding: ServiceBinding): ServiceBinding {
  return wrapDeserializers(binding, (deserialize) => (bytes) => () => deserialize(bytes));
}

/**
 * Creates the interceptor that decodes each request from `deferDecoding` in a turn of `caller`. The later
 * interceptors see the request in the same turn. A malformed request fails its call with INVALID_ARGUMENT.
 *
 * @param caller the name in the fair queue
 */
export function decodeInTurns(caller: string): ServerInterceptor {
  return (_method, call) => {
    // grpc-js delivers a call's next request only after the handler has read the previous one.
    let dequeue: (() => void) | undefined;
    const listener = new ServerListenerBuilder()
      .withOnReceiveMessage((decode: () => unknown, pass) => {
        dequeue = enqueueFairly(caller, () => {
          try {
            pass(decode());
          } catch (error) {
            const details = error instanceof Error ? error.message : String(error);
            call.sendStatus({ code: status.INVALID_ARGUMENT, details });
          }
        });
      })
      .withOnCancel(() => dequeue?.())
      .build();
    return new ServerInterceptingCall(
      call,
      new ResponderBuilder().withStart((next) => next(listener)).build(),
    );
  };
}
