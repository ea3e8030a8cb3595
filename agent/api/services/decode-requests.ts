// Limits the number of values in a local user's request before the request is decoded (proto/wire-scan.ts).
import {
  ResponderBuilder,
  ServerInterceptingCall,
  ServerListenerBuilder,
  status,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import type { Service } from 'protobufjs/light';
import { protoSchema } from '../../../proto';
import { scanMessage } from '../../../proto/wire-scan';
import type { ServiceBinding } from '../../cluster/rpc/handlers';

/** Enough for a task with 65,536 arguments, the most that the validation accepts, and 10,000 variables. */
const MAX_VALUES = 120_000;

/** Wraps a service, so that a request that fails the scan is decoded as an error. Needs `rejectScanFailures`. */
export function scanRequests(binding: ServiceBinding): ServiceBinding {
  const methods = Object.entries(binding.service).map(([key, method]) => {
    const requestDeserialize = (bytes: Buffer): unknown => {
      const [, service = '', name = ''] = /^\/krg\.(\w+)\/(\w+)$/.exec(method.path) ?? [];
      const type = (protoSchema.get(service) as Service | null)?.methods[name]?.resolvedRequestType;
      const problem = type ? scanMessage(type, bytes, MAX_VALUES) : `${method.path} is not in the schema`;
      return problem === undefined ? method.requestDeserialize(bytes) : new Error(problem);
    };
    return [key, { ...method, requestDeserialize }] as const;
  });
  return { ...binding, service: Object.fromEntries(methods) };
}

/** Fails a call with the reason from the scan. grpc-js would drop the reason if the decoding threw the error. */
export const rejectScanFailures: ServerInterceptor = (_method, call) => {
  const listener = new ServerListenerBuilder()
    .withOnReceiveMessage((request: unknown, pass) => {
      if (request instanceof Error)
        call.sendStatus({ code: status.INVALID_ARGUMENT, details: request.message });
      else pass(request);
    })
    .build();
  return new ServerInterceptingCall(call, new ResponderBuilder().withStart((next) => next(listener)).build());
};
