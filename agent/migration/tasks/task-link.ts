// The connection from a task's home node to the node that runs the task. A task is a JavaScript program that
// migrates by serializing its state. The connection is a gRPC stream, or plain function calls if the task
// runs on the home node.
import { credentials } from '@grpc/grpc-js';
import { type TaskHostClient, type TaskChunk__Output } from '../../../proto';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { createGatedClient } from '../../cluster/rpc/gate';
import type { Peers } from '../../cluster/rpc/peers';
import { describeCallError } from '../../cluster/rpc/peer-client';
import type { TaskHost } from './task-host';
import { ChunkReader, ChunkWriter, type MessageHandler } from './task-messages';

/**
 * The connection for one run of a task. The run ends when the link closes, so the home node never needs to
 * ask whether an old copy is still running.
 */
export interface TaskLink {
  /** Returns false if the caller should pause its output (backpressure). */
  send: MessageHandler;
  /**
   * Returns the size of the partially received message, and of the commands that the node has not read, without the
   * buffers that the caller has `counted` already.
   */
  bufferedBytes(counted: ReadonlySet<Buffer>): number;
  /** Closes the link, which ends the run. */
  close(): void;
}

/** The callbacks of the home node's end of a link. */
export interface LinkListener {
  readonly receive: MessageHandler;
  /** Called with an error message when the link breaks. Never called after close(). */
  readonly onLost: (message: string) => void;
  /** Returns how many more bytes the link may buffer. */
  readonly freeBytes: () => number;
}

/** Opens a link to `node` without sending any message. */
export function openTaskLink(
  peers: Peers,
  localHost: TaskHost,
  node: number,
  listener: LinkListener,
): TaskLink {
  return node === peers.self.id ? openLocalLink(localHost, listener) : openRemoteLink(peers, node, listener);
}

// Delivers messages asynchronously, like a network stream, so that a sender is never re-entered by the reply.
function openLocalLink(localHost: TaskHost, listener: LinkListener): TaskLink {
  let isOpen = true;
  const close = (): void => {
    isOpen = false;
    hosted.close();
  };
  // Input from the user or the task can make a handler throw, for example if the process cannot be spawned.
  // An exception counts as a broken link.
  const deliverAsync = (deliver: () => void): void =>
    void setImmediate(() => {
      try {
        if (isOpen) deliver();
      } catch (error) {
        close();
        listener.onLost(String(error));
      }
    });
  const hosted = localHost.accept((message) => deliverAsync(() => listener.receive(message)));
  return { send: (message) => deliverAsync(() => hosted.receive(message)), bufferedBytes: () => 0, close };
}

function openRemoteLink(peers: Peers, node: number, listener: LinkListener): TaskLink {
  let isOpen = true;
  const stream = taskHostClient(peers, node).host();
  const handleLoss = (message: string): void => {
    if (!isOpen) return;
    close();
    listener.onLost(message);
  };
  const onRemoved = ({ id, name }: ClusterNode): void => {
    if (id === node) handleLoss(`${name} was removed from the cluster`);
  };
  const close = (): void => {
    isOpen = false;
    peers.off('removed', onRemoved);
    chunks.close();
    stream.cancel();
  };
  peers.on('removed', onRemoved);
  const chunks = new ChunkReader(
    (message) => (isOpen ? listener.receive(message) : undefined),
    listener.freeBytes,
  );
  stream.on('data', (chunk: TaskChunk__Output) => {
    try {
      chunks.push(chunk);
    } catch (error) {
      handleLoss(String(error));
    }
  });
  stream.on('error', (error) =>
    handleLoss(
      describeCallError(
        'code' in error ? (error as Parameters<typeof describeCallError>[0]) : null,
        peers.route(node),
        0,
      ),
    ),
  );
  stream.on('end', () => handleLoss(`${peers.name(node)} closed the connection to the task`));
  const writer = new ChunkWriter(stream);
  return {
    send: (message) => !isOpen || writer.send(message),
    bufferedBytes: (counted) => chunks.bufferedBytes + writer.unsentBytes(counted),
    close,
  };
}

/**
 * Returns a client for a node's TaskHost service. The client reuses the existing gRPC channel to the node, so
 * the channel's TLS credentials apply. Throws if the node is not in the cluster.
 */
export function taskHostClient(peers: Peers, node: number): TaskHostClient {
  return createGatedClient('TaskHost', peers.senderOf(node), '', credentials.createInsecure(), {
    channelOverride: peers.client(node).getChannel(),
  });
}
