// Bounds the work and memory of a gRPC client's calls against a hostile server, by wrapping private methods of
// grpc-js. Installed by grpc-streams.ts.
import type { Http2Stream } from 'node:http2';
import { RetryingCall } from '@grpc/grpc-js/build/src/retrying-call';
import { Http2SubchannelCall } from '@grpc/grpc-js/build/src/subchannel-call';

const MAX_ATTEMPTS = 8; // per call
const STREAM_CLOSE_TIMEOUT_MS = 1000;
const MAX_UNSENT_FRAMES = 4096; // per connection; DATA frames do not count

/** Limits the attempts of every client call in this process, and the time for which a stream outlives its call. */
export function guardClientCalls(): void {
  limitRetries();
  destroyEndedStreams();
}

interface Retries {
  readonly underlyingCalls: readonly unknown[];
  handleChildStatus: (this: Retries, status: object, index: number) => void;
}

// grpc-js repeats a call that has not left the client without a limit, and without yielding to the event loop.
function limitRetries(): void {
  const methods = RetryingCall.prototype as unknown as Retries;
  const { handleChildStatus } = methods;
  methods.handleChildStatus = function (status, index) {
    const isLast = this.underlyingCalls.length >= MAX_ATTEMPTS;
    handleChildStatus.call(this, isLast ? { ...status, progress: 'DROP' } : status, index);
  };
}

interface ClientCall {
  readonly http2Stream: Http2Stream;
  readonly statusOutput: boolean;
  outputStatus: (this: ClientCall) => void;
}

// grpc-js keeps the stream of an ended call for as long as the server withholds its window.
function destroyEndedStreams(): void {
  const methods = Http2SubchannelCall.prototype as unknown as ClientCall;
  const { outputStatus } = methods;
  methods.outputStatus = function () {
    const { http2Stream: stream, statusOutput: hasEnded } = this;
    outputStatus.call(this);
    if (hasEnded || stream.destroyed) return;
    const timer = setTimeout(destroyStream, STREAM_CLOSE_TIMEOUT_MS, stream).unref();
    stream.once('close', () => clearTimeout(timer));
  };
}

// nghttp2 keeps the queued frames of a destroyed stream, for example while the server allows no streams at all.
function destroyStream(stream: Http2Stream): void {
  const { session } = stream;
  stream.destroy();
  if ((session?.state.outboundQueueSize ?? 0) > MAX_UNSENT_FRAMES) session?.destroy();
}
