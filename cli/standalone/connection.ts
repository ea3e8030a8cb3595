// Locates the local agent for standalone commands. The gRPC client is loaded only when a command calls the
// agent, so that `--help` and usage errors do not pay for loading gRPC.
import { existsSync } from 'node:fs';
import { userRunDirectory } from '../../proto/user-directory';
import type { LocalAgent } from '../in-agent/agent-client';

const DEFAULT_SOCKET = '/run/krg/krgd.sock';

/**
 * Returns the path of the agent's socket: $KRG_SOCKET if set, otherwise the root agent's socket. If only the
 * user's rootless agent has a socket, returns that socket.
 */
export function socketPath(): string {
  const configured = process.env['KRG_SOCKET'];
  if (configured !== undefined && configured !== '') return configured;
  return !existsSync(DEFAULT_SOCKET) && existsSync(rootlessSocket()) ? rootlessSocket() : DEFAULT_SOCKET;
}

function rootlessSocket(): string {
  return `${userRunDirectory(process.env)}/krgd.sock`;
}

/**
 * Returns whether the commands connect to the user's rootless agent (`krgd --user`), which is used when the
 * machine has no root agent.
 */
export function isRootlessAgent(): boolean {
  return socketPath() === rootlessSocket();
}

/** Connects to the local agent, calls `use`, and always closes the connection afterwards. */
export async function withAgent<T>(use: (agent: LocalAgent) => Promise<T>): Promise<T> {
  // Load the client lazily and as a single bundle. Resolving the roughly one hundred modules behind ./client
  // would take a seventh of a command's run time.
  // oxlint-disable-next-line typescript/no-require-imports
  const { connect } = require('./client-bundle') as typeof import('./client');
  const agent = connect(socketPath());
  try {
    return await use(agent);
  } finally {
    agent.close();
  }
}
