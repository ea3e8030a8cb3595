// Finds the agent of this machine and loads the client only when a command really asks something: `--help`
// and typing errors should not pay for loading gRPC.
import { existsSync } from 'node:fs';
import { userRunDirectory } from '../../proto/user-directory';
import type { LocalAgent } from '../in-agent/agent-client';

const DEFAULT_SOCKET = '/run/krg/krgd.sock';

/**
 * The path of the agent's socket: what the environment variable KRG_SOCKET says, else that of the machine,
 * else that of the user's own agent.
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
 * Whether the tools speak to an agent without root (krgd --user): that of the user, where the machine has
 * none.
 */
export function isRootlessAgent(): boolean {
  return socketPath() === rootlessSocket();
}

/** Opens the way to the agent, asks, and closes it again whatever happens. */
export async function withAgent<T>(use: (agent: LocalAgent) => Promise<T>): Promise<T> {
  // Loaded late and as one file: to find the hundred files of ./client takes a seventh of a command.
  // oxlint-disable-next-line typescript/no-require-imports
  const { connect } = require('./client-bundle') as typeof import('./client');
  const agent = connect(socketPath());
  try {
    return await use(agent);
  } finally {
    agent.close();
  }
}
