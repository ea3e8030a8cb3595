// Scans the requests of local users before they are decoded, as the gate does for other machines. A limit on
// bytes alone does not bound the cost of a map; see proto/wire-scan.ts.
import type { MethodDefinition } from '@grpc/grpc-js';
import type { Service } from 'protobufjs/light';
import { protoSchema } from '../../../proto';
import { scanMessage } from '../../../proto/wire-scan';
import type { ServiceBinding } from '../../cluster/rpc/handlers';

/** Wraps a service, so that a call fails with INTERNAL if the scan rejects one of its requests. */
export function scanRequests(binding: ServiceBinding): ServiceBinding {
  const methods = Object.entries(binding.service).map(([name, method]) => [name, withScan(method)] as const);
  return { ...binding, service: Object.fromEntries(methods) };
}

function withScan(method: MethodDefinition<unknown, unknown>): MethodDefinition<unknown, unknown> {
  const requestDeserialize = (bytes: Buffer): unknown => {
    const [, service = '', name = ''] = /^\/krg\.(\w+)\/(\w+)$/.exec(method.path) ?? [];
    const type = (protoSchema.get(service) as Service | null)?.methods[name]?.resolvedRequestType;
    const problem = type ? scanMessage(type, bytes, Infinity) : `${method.path} is not in the schema`;
    if (problem !== undefined) throw new Error(problem);
    return method.requestDeserialize(bytes);
  };
  return { ...method, requestDeserialize };
}
