// The connection of a command that has a process of its own to the agent.
import * as grpc from '@grpc/grpc-js';
import { createAgentClient, type Deadlines, type LocalAgent } from '../in-agent/agent-client';
import { packageDefinition, type LocalPackage } from '../../proto';

const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  // A cluster's process list with long command lines passes the default of 4 MiB.
  'grpc.max_receive_message_length': 64 * 2 ** 20,
  // mosmon and krgadm log -f outlive a restart of the agent; the default would wait up to two minutes.
  'grpc.initial_reconnect_backoff_ms': 200,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // No proxy, whatever the environment says, and no look-up of service configurations in DNS.
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
};

/**
 * Opens the way to the agent. Nothing is sent before the first question. Close it, or the process will not
 * end.
 */
export function connect(socketPath: string, deadlines?: Deadlines): LocalAgent {
  const service = grpc.loadPackageDefinition(packageDefinition) as unknown as LocalPackage;
  const client = new service.krg.Local(
    `unix:${socketPath}`,
    grpc.credentials.createInsecure(),
    CHANNEL_OPTIONS,
  );
  return createAgentClient(client, socketPath, deadlines);
}
