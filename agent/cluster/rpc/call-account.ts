// Charges a restricted caller for the memory that one of its calls occupies in the agent: the HTTP/2 stream, the
// decoded request, and the replies that the caller has not read. The gate (gate.ts) opens an account per call.
//
// The caller decides how long that memory stays. grpc-js keeps a request until the stream closes, even after the
// call's status, and a stream stays open until the caller has ended its half and has read all replies.
import { constants, type Http2Stream } from 'node:http2';
import { HeapPool, SMALL_REQUEST_BYTES } from './heap-shares';
import { budgetKey, budgetOf, type PeerBudget, type Sender } from './peer-budget';

/** Per sender. Four times the limit on open calls, because the stream of a finished call closes a little later. */
export const MAX_OPEN_STREAMS = 512;
const QUEUED_REPLY_BYTES = 1024; // the cost of a reply in a send queue, apart from the reply's bytes
const MIB = 1 << 20;

// Machines without a certificate have a pool of their own, so that they cannot delay the members' requests.
const MEMBERS = new HeapPool({ totalBytes: 128 * MIB, perCallerBytes: 32 * MIB, guaranteedBytes: MIB / 2 });
const UNAUTHENTICATED = new HeapPool({
  totalBytes: 16 * MIB,
  perCallerBytes: MIB,
  guaranteedBytes: 32 << 10,
});

export class CallAccount {
  private readonly budget: PeerBudget;
  private readonly pool: HeapPool;
  private readonly key: string;
  /** The stream and the handler. The request is released when both have ended. */
  private holderCount = 1;
  private requestBytes = 0;
  private replyBytes = 0;
  private isClosed = false;
  private stopWaiting: (() => void) | undefined;

  /** Opens the account of a new stream. Resets the stream if the sender has too many. */
  constructor(
    sender: Sender,
    private readonly stream: Http2Stream,
  ) {
    this.budget = budgetOf(sender);
    this.pool = 'unknownAt' in sender ? UNAUTHENTICATED : MEMBERS;
    this.key = budgetKey(sender);
    if (++this.budget.openStreams > MAX_OPEN_STREAMS) this.abort();
    if (stream.destroyed) this.close();
    else stream.once('close', () => this.close());
    // After a reset without an error code, Node.js keeps a stream until its data has been read, which may be never.
    stream.once('aborted', () => setImmediate(() => stream.destroy()));
  }

  /** Charges the call's request. Returns false if there is no memory now; see `awaitMemory`. */
  tryHoldRequest(bytes: number): boolean {
    if (this.isClosed || bytes <= SMALL_REQUEST_BYTES) return true;
    if (!this.pool.tryTake(this.key, bytes)) return false;
    this.requestBytes += bytes;
    return true;
  }

  /**
   * Charges the request as soon as other calls have released enough memory, and then calls `resume`. A burst of
   * large requests from an honest caller is therefore delayed, but not refused.
   *
   * @param wireBytes the size of the undecoded request, which the caller keeps in the meantime
   * @returns false if too many bytes of the sender are waiting already
   */
  awaitMemory(bytes: number, wireBytes: number, resume: () => void): boolean {
    if (!this.budget.reserve(wireBytes)) return false;
    const retry = (): void => {
      if (!this.tryHoldRequest(bytes)) return;
      this.stopWaiting?.();
      setImmediate(resume);
    };
    this.stopWaiting = () => {
      this.stopWaiting = undefined;
      this.pool.waiters.delete(retry);
      this.budget.release(wireBytes);
    };
    this.pool.waiters.add(retry);
    return true;
  }

  /** Keeps the request charged, even beyond the stream's end, until the returned function is called once. */
  retainRequest(): () => void {
    this.holderCount++;
    return () => this.dropHolder();
  }

  /**
   * Charges a serialized reply until the stream closes, or until the returned function is called.
   *
   * @returns undefined if the sender has left too many bytes unread
   */
  holdReply({ length }: Buffer): (() => void) | undefined {
    const bytes = length + QUEUED_REPLY_BYTES;
    if (this.isClosed || !this.budget.reserve(bytes)) return undefined;
    this.replyBytes += bytes;
    return () => {
      if (this.isClosed) return;
      this.replyBytes -= bytes;
      this.budget.release(bytes);
    };
  }

  /** Resets the stream. Unlike a status, a reset does not wait for the caller to read the queued replies. */
  abort(): void {
    this.stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    this.stream.destroy();
  }

  private close(): void {
    this.isClosed = true;
    this.stopWaiting?.();
    this.budget.openStreams--;
    this.budget.release(this.replyBytes);
    this.dropHolder();
  }

  private dropHolder(): void {
    if (--this.holderCount > 0) return;
    const bytes = this.requestBytes;
    this.requestBytes = 0;
    this.pool.release(this.key, bytes);
  }
}
