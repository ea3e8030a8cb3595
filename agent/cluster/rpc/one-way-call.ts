// Sends one Peer request to a machine that is no longer a member, and ignores whatever the machine answers. Such a
// machine may have been removed because it is hostile, so no HTTP/2 parser of the agent may see its bytes.
import { connect } from 'node:http2';
import { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { packageDefinition } from '../../../proto';
import { verifiedCertificateOf } from './peer-certificates';
import { clientContext, type PeerCallName, type PeerRequest, type TlsFiles } from './peer-client';
import { probe } from './probe';

const PREFIX_BYTES = 5; // of a gRPC message: a compression flag and a big-endian u32 length

/**
 * Sends the request if the server has a certificate of the cluster's CA. Never rejects. The request must fit into the
 * initial window of HTTP/2, which has 64 KiB.
 *
 * @param holdMs how long the connection stays open. The server drops a call whose connection has closed.
 */
export async function sendOneWay<Name extends PeerCallName>(
  { address, port }: { readonly address: string; readonly port: number },
  tls: TlsFiles,
  method: Name,
  request: PeerRequest<Name>,
  holdMs: number,
): Promise<void> {
  const codec = packageDefinition['krg.Peer']?.[method];
  const { socket } = await probe(address, port, clientContext(tls));
  if (socket === undefined) return;
  if (codec === undefined || verifiedCertificateOf(socket) === undefined) return void socket.destroy();
  const ignore = (): void => undefined;
  const writeOnly = new Duplex({
    read: ignore,
    write: (chunk: Buffer, _, done) => (socket.write(chunk), done()),
  });
  const session = connect('https://krg', { createConnection: () => writeOnly }).on('error', ignore);
  const [prefix, bytes] = [Buffer.alloc(PREFIX_BYTES), codec.requestSerialize(request)];
  prefix.writeUInt32BE(bytes.length, 1);
  session
    .request({ ':method': 'POST', ':path': codec.path, 'content-type': 'application/grpc', te: 'trailers' })
    .on('error', ignore)
    .end(Buffer.concat([prefix, bytes]));
  await delay(holdMs, undefined, { ref: false });
  session.destroy();
  socket.destroy();
}
