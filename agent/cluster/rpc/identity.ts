// The certificate and key with which this node shows itself to others: the pair that the configuration names,
// until the authority has given it a newer one.
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Config } from '../../platform/config/config';
import { replaceFile } from '../../platform/daemon/replace-file';
import { commonNameIn, kindOf, memberOf, type MemberKind } from './member-names';
import type { TlsFiles } from './peer-client';

interface IdentityEvents {
  /**
   * There is another certificate: who connects from now on shows and sees that one. The old one is good until
   * it expires.
   */
  changed: [];
}

/** Where a program finds a pair; both may be one file. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

interface CertificatePair extends CertificateFiles {
  readonly certPem: Buffer;
  readonly keyPem: Buffer;
  readonly certificate: X509Certificate;
}

// the one in use, and the one before it, which a krg-pages that has just been started may be reading
const RETAINED_PAIRS = 2;

/**
 * Newer pairs lie in /var/lib/krg/identity, each in a file of its own: nobody reads half of one and half of
 * the next.
 */
export class Identity extends EventEmitter<IdentityEvents> implements TlsFiles {
  readonly ca: Buffer;
  private readonly directory: string;
  private pair: CertificatePair;

  /** Throws when the files that the configuration names cannot be read. `isRemoved`: as in TlsFiles. */
  constructor(
    private readonly config: Pick<Config, 'node' | 'paths' | 'tls'>,
    readonly isRemoved: (nodeId: number) => boolean = () => false,
  ) {
    super();
    this.ca = readFileSync(config.tls.ca);
    this.directory = join(config.paths.lib, 'identity');
    this.pair = readPair(config.tls);
    this.reload();
  }

  get cert(): Buffer {
    return this.pair.certPem;
  }
  get key(): Buffer {
    return this.pair.keyPem;
  }
  get files(): CertificateFiles {
    return this.pair;
  }
  /** What the others believe of this agent. */
  get kind(): MemberKind {
    return kindOf(memberOf(commonNameIn(this.certificate.subject)) ?? {});
  }
  get certificate(): X509Certificate {
    return this.pair.certificate;
  }
  /** When the authority's own expires, Unix time in ms. */
  get authorityExpiresMs(): number {
    return Date.parse(new X509Certificate(this.ca).validTo);
  }

  /**
   * Takes up the latest pair there is, also one that somebody has put in the place of the configured one.
   * Returns whether it is another one.
   */
  reload(): boolean {
    const stored = this.storedPairFiles().map((file) => tryReadPair({ cert: file, key: file }));
    const pairs = [tryReadPair(this.config.tls), ...stored].filter(
      (pair) => pair !== undefined && this.belongsToThisNode(pair),
    ) as CertificatePair[];
    const latest = pairs.reduce(
      (one, other) => (validFromMs(other) > validFromMs(one) ? other : one),
      this.pair,
    );
    if (latest.certificate.fingerprint256 === this.pair.certificate.fingerprint256) return false;
    this.pair = latest;
    this.emit('changed');
    return true;
  }

  /**
   * Keeps a pair where it survives a loss of power, and takes it up. False: it is not for this node and key,
   * or not later than what there is.
   */
  install(certPem: string, keyPem: string): boolean {
    const certificate = new X509Certificate(certPem);
    const pair = { certificate, keyPem: Buffer.from(keyPem) };
    if (!this.belongsToThisNode(pair) || validFromMs(pair) <= validFromMs(this.pair)) return false;
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    const file = join(this.directory, `${validFromMs(pair)}.pem`);
    replaceFile(file, `${certPem.trim()}\n${keyPem.trim()}\n`, { sync: true });
    const isInstalled = this.reload();
    for (const old of this.storedPairFiles().slice(0, -RETAINED_PAIRS)) rmSync(old, { force: true });
    return isInstalled;
  }

  // The earliest first.
  private storedPairFiles(): string[] {
    try {
      const names = readdirSync(this.directory).filter((name) => /^\d+\.pem$/.test(name));
      return names
        .sort((left, right) => Number.parseInt(left) - Number.parseInt(right))
        .map((name) => join(this.directory, name));
    } catch {
      return []; // it was never renewed
    }
  }

  // What an earlier cluster has left on this machine is not.
  private belongsToThisNode({
    certificate,
    keyPem,
  }: Pick<CertificatePair, 'certificate' | 'keyPem'>): boolean {
    const authority = new X509Certificate(this.ca);
    const isIssued = certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
    return (
      isIssued &&
      memberOf(commonNameIn(certificate.subject))?.id === this.config.node.id &&
      certificate.checkPrivateKey(createPrivateKey(keyPem))
    );
  }
}

function validFromMs({ certificate }: Pick<CertificatePair, 'certificate'>): number {
  return Date.parse(certificate.validFrom);
}

function readPair({ cert, key }: CertificateFiles): CertificatePair {
  const certPem = readFileSync(cert);
  return { cert, key, certPem, keyPem: readFileSync(key), certificate: new X509Certificate(certPem) };
}

// Half a pair, while somebody exchanges the configured one, is none; the one in use stays.
function tryReadPair(files: CertificateFiles): CertificatePair | undefined {
  try {
    return readPair(files);
  } catch {
    return undefined;
  }
}
