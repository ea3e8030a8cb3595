// Closes TLS connections whose input Node.js no longer decrypts. After a `close_notify`, and after any failure for
// which OpenSSL has no message, Node.js keeps reading the socket and buffers every byte outside the heap. One alert
// causes that state, and no event reports the state or the buffer's size. The guard therefore compares byte counts.
import { TLSSocket } from 'node:tls';

/** More than a handshake or a record. A working connection decrypts its input at once, even while paused. */
const MAX_UNDECRYPTED_BYTES = 256 << 10;
const CHECK_INTERVAL_MS = 10;

interface SocketInternals {
  readonly _init: (this: TLSSocket, ...args: unknown[]) => void;
  readonly _handle: { readonly bytesRead: number; readonly _parent?: { readonly bytesRead: number } } | null;
}

/** Each socket's byte counts when its plaintext last advanced. */
const marks = new Map<TLSSocket, { plain: number; raw: number }>();
let nextCheckMs = 0;

function checkSockets(): void {
  for (const [socket, mark] of marks) {
    const { _handle: handle } = socket as unknown as SocketInternals;
    const { bytesRead: plain = 0, _parent: tcp } = handle ?? {};
    const raw = tcp?.bytesRead ?? 0;
    if (plain !== mark.plain) marks.set(socket, { plain, raw });
    else if (raw - mark.raw > MAX_UNDECRYPTED_BYTES) socket.destroy(new Error('data after the end of TLS'));
    if (socket.destroyed) marks.delete(socket);
  }
}

// An unreferenced immediate runs in each turn of the event loop, but does not wake an idle agent.
function onTurn(): void {
  setImmediate(onTurn).unref();
  if (performance.now() < nextCheckMs) return;
  checkSockets();
  nextCheckMs = performance.now() + CHECK_INTERVAL_MS;
}

/** Guards every TLS socket that this process creates afterwards, including those of libraries. Call once. */
export function guardTlsInput(): void {
  const prototype = TLSSocket.prototype as unknown as SocketInternals;
  const { _init: initialize } = prototype;
  Object.assign(prototype, {
    _init(this: TLSSocket, ...args: unknown[]): void {
      marks.set(this, { plain: 0, raw: 0 });
      initialize.apply(this, args);
    },
  });
  onTurn();
}
