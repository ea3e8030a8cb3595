// Bounds the work that a peer can cause with short TLS records. Node.js calls into JavaScript for each record, and
// reads up to 2 MiB of a connection without yielding. With one byte per record, that takes more than half a second
// per connection, and no message reaches the gate (gate.ts).
import type { Socket } from 'node:net';
import { budgetKey, type Sender } from './peer-budget';

const SHORT_RECORD_BYTES = 512;
// About 0.1 s of CPU time. Flow control keeps an honest peer's backlog smaller, even after a stall of this agent.
// The limit is not a rate, because a slow machine would earn the next record while it processes the previous one.
const MAX_RECORDS_PER_TURN = 16_384;

/** The short records in the current turn of the event loop, by `budgetKey`. */
const counts = new Map<string, number>();

/** Destroys `socket` if the connections of `sender` deliver too many short records in one turn of the event loop. */
export function limitShortRecords(socket: Socket, sender: Sender): void {
  const key = budgetKey(sender);
  const push = socket.push.bind(socket);
  socket.push = (chunk: Buffer | null): boolean => {
    if (chunk === null || chunk.length >= SHORT_RECORD_BYTES) return push(chunk);
    if (counts.size === 0) setImmediate(() => counts.clear());
    const count = (counts.get(key) ?? 0) + 1;
    counts.set(key, count);
    if (count <= MAX_RECORDS_PER_TURN) return push(chunk);
    socket.destroy();
    return false;
  };
}
