// Limits the number of values in a local user's request before the request is decoded (proto/wire-scan.ts).
import type { Service } from 'protobufjs/light';
import { protoSchema } from '../../../proto';
import { scanMessage } from '../../../proto/wire-scan';
import type { ServiceBinding } from '../../cluster/rpc/handlers';

/** Enough for a task with 65,536 arguments, the most that the validation accepts, and 10,000 variables. */
const MAX_VALUES = 120_000;

/** Wraps a service, so that the decoding of a request throws if the scan rejects the request. */
export function scanRequests(binding: ServiceBinding): ServiceBinding {
  const methods = Object.entries(binding.service).map(([key, method]) => {
    const requestDeserialize = (bytes: Buffer): unknown => {
      const [, service = '', name = ''] = /^\/krg\.(\w+)\/(\w+)$/.exec(method.path) ?? [];
      const type = (protoSchema.get(service) as Service | null)?.methods[name]?.resolvedRequestType;
      const problem = type ? scanMessage(type, bytes, MAX_VALUES) : `${method.path} is not in the schema`;
      if (problem !== undefined) throw new Error(problem);
      return method.requestDeserialize(bytes);
    };
    return [key, { ...method, requestDeserialize }] as const;
  });
  return { ...binding, service: Object.fromEntries(methods) };
}
