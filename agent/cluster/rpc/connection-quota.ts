// Limits the heap that the connections and HTTP/2 streams of untrusted nodes and rootless agents occupy. The quota
// applies before grpc-js sees a stream, because grpc-js answers some calls, such as those of unknown methods, without
// the gate (gate.ts). Such a stream stays for as long as the peer does not read the answer.
import type { Http2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { HeapPool } from './heap-shares';
import { budgetKey, type Sender } from './peer-budget';

// One node kept 2 MiB of heap with 60 connections, and 6 MiB with 480 streams.
const CONNECTION_BYTES = 36 << 10;
const STREAM_BYTES = 12 << 10;
// A sender's share covers its limits on connections and on gated streams. The guarantee covers a quiet node.
const POOL = new HeapPool({ totalBytes: 48 << 20, perCallerBytes: 12 << 20, guaranteedBytes: 384 << 10 });

const keyBySocket = new WeakMap<Socket, string>();

/** Charges a connection to or from `sender` until the connection closes, or destroys the connection. */
export function chargeConnection(socket: Socket, sender: Sender): void {
  if (socket.destroyed) return;
  const key = budgetKey(sender);
  if (!POOL.tryTake(key, CONNECTION_BYTES)) return void socket.destroy();
  keyBySocket.set(socket, key);
  socket.once('close', () => POOL.release(key, CONNECTION_BYTES));
}

/**
 * Charges a peer's new stream until the stream closes, if `chargeConnection` has charged the stream's connection.
 *
 * @returns false if the quota is used up. The connection is then destroyed, because a reset of the stream would also
 *   wait until the peer reads.
 */
export function chargeStream(stream: Http2Stream): boolean {
  const socket = stream.session?.socket;
  const key = socket && keyBySocket.get(socket);
  if (socket === undefined || key === undefined) return true;
  const isCharged = POOL.tryTake(key, STREAM_BYTES);
  if (isCharged) stream.once('close', () => POOL.release(key, STREAM_BYTES));
  else socket.destroy();
  return isCharged;
}
