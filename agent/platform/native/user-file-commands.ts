// The commands of krg-user-files that `UserFiles.run` executes, and the request message of each command. See
// docs/reference/native-protocol.md.
import { encodeControl, type Inputs } from '../wire/control';

const REQUEST_NAMES = {
  locks: 'LockHandover',
  share: 'SharedFiles',
  'clear-robust-lists': 'ExpectedProcesses',
  'semaphore-user': 'SemaphoreSearch',
  'hand-over-local': 'SocketHandover',
  'hand-over-remote': 'SocketHandover',
  'hand-over-services': 'SocketHandover',
  forward: 'SocketForwarding',
  disconnect: 'ExpectedDescriptors',
  connect: 'SocketReconnection',
  options: 'SocketSettings',
  truncate: 'TruncateRequest',
  backup: 'FileBackup',
  snapshot: 'SizedFiles',
  recreate: 'FileRecreation',
  flush: 'FileFlush',
  verify: 'SizedFiles',
} as const;

export type CommandName = keyof typeof REQUEST_NAMES;
export type RequestOf<Name extends CommandName> = Inputs[(typeof REQUEST_NAMES)[Name]];

/** Encodes the request of a command, without a frame. Throws like `encodeControl`. */
export function encodeCommand<Name extends CommandName>(name: Name, request: RequestOf<Name>): Buffer {
  return encodeControl(REQUEST_NAMES[name], request);
}
