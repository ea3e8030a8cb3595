// Creates the gRPC connection from a standalone command (a command that runs in its own process) to the Unix
// socket of the local agent.
import * as grpc from '@grpc/grpc-js';
import {
  createAgentClient,
  type AgentEndpoint,
  type Deadlines,
  type LocalAgent,
} from '../in-agent/agent-client';
import { packageDefinition, type LocalPackage } from '../../proto';

const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  // The process list of a cluster with long command lines can exceed the default limit of 4 MiB.
  'grpc.max_receive_message_length': 64 * 2 ** 20,
  // mosmon and `krgadm log -f` keep running across an agent restart. With the default backoff, reconnecting
  // could take up to two minutes.
  'grpc.initial_reconnect_backoff_ms': 200,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // Ignore proxy environment variables, and do not look up gRPC service configurations in DNS.
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
};

/**
 * Creates a client for the agent at `socketPath`. Nothing is sent until the first call. The caller must close
 * the client, or the process will not exit.
 */
export function connect(
  socketPath: string,
  deadlines?: Deadlines,
  explainAbsence?: AgentEndpoint['explainAbsence'],
): LocalAgent {
  const service = grpc.loadPackageDefinition(packageDefinition) as unknown as LocalPackage;
  const client = new service.krg.Local(
    `unix:${socketPath}`,
    grpc.credentials.createInsecure(),
    CHANNEL_OPTIONS,
  );
  return createAgentClient(client, { socketPath, explainAbsence }, deadlines);
}
