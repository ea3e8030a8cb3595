// Converts between frames and the messages of a Node.js IPC channel, on which krg-listener and krg-dispatch pass
// sockets to the agent. The other end is native/base/agent/node-ipc.c. Does no I/O.
import type { Frame } from '../wire/frames';

/** Returns the argument for `ChildProcess.send()`: the frame's type and payload in hexadecimal. */
export function toIpcMessage(type: number, payload: Buffer = Buffer.alloc(0)): string {
  return Buffer.concat([Buffer.of(type), payload]).toString('hex');
}

/** Decodes the argument of a child's `message` event. */
export function fromIpcMessage(message: unknown): Frame {
  const bytes = Buffer.from(message as string, 'hex');
  return { type: bytes.readUInt8(0), payload: bytes.subarray(1) };
}
