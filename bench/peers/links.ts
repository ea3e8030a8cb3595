// Baselines for the `transfer` benchmark: one-way TLS throughput between two lab nodes, measured with a
// Node.js socket and with openssl's s_client and s_server.
import { existsSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil, type BenchLab } from '../measures/lab';

const ADDRESS = '10.77.0.2';
const NODE_PORT = 7998;
const OPENSSL_PORT = 7997;
const PEER = join(__dirname, 'tls-peer.js');
const TLS = '/run/krg/tls';

/** Runs TLS servers on n2, and measures how fast n1 can send data to them. */
export class TlsLinks {
  private constructor(
    private readonly lab: BenchLab,
    private readonly stopNode: () => void,
    private readonly hasOpenssl: boolean,
  ) {}

  static async open(lab: BenchLab): Promise<TlsLinks> {
    const server = lab.spawn('n2', [process.execPath, PEER, 'serve', String(NODE_PORT)]);
    await new Promise(
      (resolve, reject) =>
        void server
          .once('close', () => reject(new Error('tls-peer serve exited unexpectedly')))
          .stdout?.once('data', resolve),
    );
    const hasOpenssl = (await lab.shell('n2', 'command -v openssl || true')).trim() !== '';
    return new TlsLinks(lab, () => server.kill(), hasOpenssl);
  }

  /** Returns the MB/s of one Node.js TLS socket, timed until the receiver has all bytes. */
  async node(bytes: number): Promise<number> {
    return Number(
      await this.lab.exec('n1', [process.execPath, PEER, 'send', ADDRESS, String(NODE_PORT), String(bytes)]),
    );
  }

  /**
   * Returns the MB/s from `openssl s_client` to `openssl s_server`, or undefined if openssl is not installed.
   * The time runs from the client's start, including the handshake, to the last byte received.
   *
   * The server's stdin is a FIFO that never has data and never reaches EOF. After an EOF on stdin, s_server
   * would stop reading the socket.
   */
  async openssl(bytes: number): Promise<number | undefined> {
    if (!this.hasOpenssl) return undefined;
    const directory = mkdtempSync(join(this.lab.directory, 'openssl-'));
    const server = this.lab.shell(
      'n2',
      `mkfifo ${directory}/quiet; openssl s_server -accept ${OPENSSL_PORT} -cert ${TLS}/cert.pem -key ${TLS}/key.pem -tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256 -quiet -naccept 1 <>${directory}/quiet 2>${directory}/errors | (head -c ${bytes} | wc -c >${directory}/bytes; date +%s%N >${directory}/end)`,
    );
    server.catch(() => undefined); // a failure is reported after the transfer
    await this.lab.shell('n2', `until ss -Hltn 'sport = :${OPENSSL_PORT}' | grep -q .; do sleep 0.02; done`);
    const startNs = Number(
      (
        await this.lab.shell(
          'n1',
          `date +%s%N; { head -c ${bytes} /dev/zero; until [ -s ${directory}/end ]; do sleep 0.05; done; } | openssl s_client -connect ${ADDRESS}:${OPENSSL_PORT} -tls1_3 -quiet -no_ign_eof >/dev/null 2>&1 || true`,
        )
      ).trim(),
    );
    const endNs = await pollUntil(() =>
      existsSync(join(directory, 'end'))
        ? Number(readFileSync(join(directory, 'end'), 'utf8')) || undefined
        : undefined,
    );
    await server;
    if (Number(readFileSync(join(directory, 'bytes'), 'utf8')) !== bytes)
      throw new Error(
        `openssl carried ${readFileSync(join(directory, 'bytes'), 'utf8').trim()} bytes of ${bytes}`,
      );
    return bytes / 1e6 / ((endNs - startNs) / 1e9);
  }

  close(): void {
    this.stopNode();
  }
}
