// Keeps a client from crashing the agent with a broken HTTP/2 stream. grpc-js rejects a request for an unknown
// method, or with another content type, before any interceptor or handler runs. That rejection throws if the
// client has reset the stream in the meantime, and nothing in grpc-js catches the exception.
import type { ServerHttp2Stream } from 'node:http2';
import { Server } from '@grpc/grpc-js';

type StreamHandler = (interceptors: unknown, stream: ServerHttp2Stream, headers: unknown) => void;

/** The private methods of `Server` that receive new streams, with and without channelz. */
const STREAM_HANDLERS = ['_streamHandler', '_channelzHandler'] as const;

/**
 * Makes all gRPC servers of this process destroy a new stream whose handling throws.
 *
 * @throws if the installed grpc-js lacks the methods to wrap
 */
export function installStreamGuard(): void {
  const methods = Server.prototype as unknown as Record<string, StreamHandler | undefined>;
  for (const name of STREAM_HANDLERS) {
    const handle = methods[name];
    if (handle === undefined) throw new Error(`this version of grpc-js has no method Server.${name}`);
    methods[name] = function (this: Server, interceptors, stream, headers): void {
      stream.on('error', () => undefined); // the call sees the stream close
      try {
        handle.call(this, interceptors, stream, headers);
      } catch {
        stream.destroy();
      }
    };
  }
}
