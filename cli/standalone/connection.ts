// Locates the local agent for standalone commands. The gRPC client is loaded only when a command calls the
// agent, so that `--help` and usage errors do not pay for loading gRPC.
import { accessSync, existsSync } from 'node:fs';
import { refuse, type Refused } from '../../proto/errors';
import { SYSTEM_CONFIG_FILES, userDirectory, userRunDirectory } from '../../proto/user-directory';
import type { LocalAgent } from '../in-agent/agent-client';

const DEFAULT_SOCKET = '/run/krg/krgd.sock';

/**
 * Returns the path of the agent's socket: $KRG_SOCKET if set, otherwise the root agent's socket. If only the
 * user's rootless agent has a socket, or only that agent is set up, returns that agent's socket.
 */
export function socketPath(): string {
  const configured = process.env['KRG_SOCKET'];
  if (configured !== undefined && configured !== '') return configured;
  if (existsSync(DEFAULT_SOCKET)) return DEFAULT_SOCKET;
  return existsSync(rootlessSocket()) || (hasRootlessConfig() && !hasSystemConfig())
    ? rootlessSocket()
    : DEFAULT_SOCKET;
}

function hasRootlessConfig(): boolean {
  return existsSync(`${userDirectory(process.env)}/krg.toml`);
}

// A directory that the user may not search comes from `krgadm init` or `join`, so the file counts as present.
function hasSystemConfig(): boolean {
  return SYSTEM_CONFIG_FILES.some((file) => {
    try {
      accessSync(file);
      return true;
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === 'EACCES';
    }
  });
}

/** Explains why nothing listens on a socket: the machine is not in a cluster, or its agent is down. */
export function explainAbsentAgent(socketPath: string): Refused {
  if (socketPath === rootlessSocket())
    return hasRootlessConfig()
      ? refuse('agent-not-running', { socketPath, start: 'krgd --user &' })
      : refuse('not-in-cluster');
  if (socketPath !== DEFAULT_SOCKET) return refuse('agent-not-running', { socketPath });
  if (!hasSystemConfig()) return refuse('not-in-cluster');
  const start = existsSync('/run/systemd/system') ? 'sudo systemctl start krgd' : 'sudo krgd &';
  return refuse('agent-not-running', { socketPath, start });
}

/** Returns the path of the socket of the user's rootless agent. */
export function rootlessSocket(): string {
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
export function withAgent<T>(use: (agent: LocalAgent) => Promise<T>): Promise<T> {
  return withAgentAt(socketPath(), use);
}

/** Like `withAgent`, for the agent at a given socket. */
export async function withAgentAt<T>(socket: string, use: (agent: LocalAgent) => Promise<T>): Promise<T> {
  // Load the client lazily, and from the bundle even if this command is not bundled (see bundle.ts).
  // Resolving the roughly one hundred modules behind ./client would take a seventh of a command's run time.
  // oxlint-disable-next-line typescript/no-require-imports
  const { connect } = require('./client-bundle') as typeof import('./client');
  const agent = connect(socket, undefined, explainAbsentAgent);
  try {
    return await use(agent);
  } finally {
    agent.close();
  }
}
