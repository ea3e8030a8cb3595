// This node's TLS certificate and private key. The agent uses the pair named in the configuration until the
// cluster's certificate authority (CA) issues a newer pair (see agent/cluster/membership/renewal.ts).
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { formatRefusal } from '../../../proto/errors';
import type { Config } from '../../platform/config/config';
import { replaceFile, syncDirectory } from '../../platform/daemon/replace-file';
import {
  commonNameIn,
  kindOf,
  memberOf,
  tenureOf,
  whyRetiredName,
  type MemberKind,
  type NamedMember,
} from './member-names';
import type { TlsFiles } from './peer-client';
import { isIssuedBy } from './member-certificate';

interface IdentityEvents {
  /**
   * The certificate was replaced. New connections use the new certificate, and the old certificate stays
   * valid until its expiry.
   */
  changed: [];
}

/** The paths of a certificate and its key, which may be the same file. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

interface CertificatePair extends CertificateFiles {
  readonly certPem: Buffer;
  readonly keyPem: Buffer;
  readonly certificate: X509Certificate;
}

// Keep the current pair and the previous pair, which another process may still be reading.
const RETAINED_PAIRS = 2;
const NEXT_KEY_FILE = 'next-key.pem';

/**
 * Holds the newest valid certificate and key. Each renewed pair is a single file in /var/lib/krg/identity, so
 * a reader never combines one pair's certificate with another pair's key.
 */
export class Identity extends EventEmitter<IdentityEvents> implements TlsFiles {
  readonly ca: Buffer;
  private readonly directory: string;
  private pair: CertificatePair;

  /**
   * @param isRejected see `TlsFiles.isRejected`
   * @throws if the files named in the configuration cannot be read, or hold a certificate of a retired kind
   */
  constructor(
    private readonly config: Pick<Config, 'node' | 'paths' | 'tls'>,
    readonly isRejected: (member: NamedMember) => boolean = () => false,
  ) {
    super();
    this.ca = readFileSync(config.tls.ca);
    this.directory = join(config.paths.lib, 'identity');
    this.pair = readPair(config.tls);
    const retired = whyRetiredName(commonNameIn(this.certificate.subject));
    if (retired !== undefined) throw new Error(formatRefusal(retired));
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
  /** The kind of member (full node, worker or rootless agent) that this node's certificate states. */
  get kind(): MemberKind {
    return kindOf(memberOf(commonNameIn(this.certificate.subject)) ?? {});
  }
  /** Which holder of the node ID this node is; see `NamedMember.tenure`. */
  get tenure(): number {
    return tenureOf(memberOf(commonNameIn(this.certificate.subject)));
  }
  get certificate(): X509Certificate {
    return this.pair.certificate;
  }
  /** The expiry of the CA certificate, as Unix time in milliseconds. */
  get authorityExpiresMs(): number {
    return Date.parse(new X509Certificate(this.ca).validTo);
  }

  /**
   * Switches to the newest pair on disk, including a pair that an administrator has put at the configured
   * paths.
   *
   * @returns whether the certificate changed
   */
  reload(): boolean {
    const stored = this.stores().map((file) => tryReadPair({ cert: file, key: file }));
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
   * Stores a pair durably and switches to the pair.
   *
   * @returns false if the certificate does not match this node and key, or is not newer than the current
   *   certificate
   */
  install(certPem: string, keyPem: string): boolean {
    const certificate = new X509Certificate(certPem);
    const pair = { certificate, keyPem: Buffer.from(keyPem) };
    if (!this.belongsToThisNode(pair) || validFromMs(pair) <= validFromMs(this.pair)) return false;
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    const file = join(this.directory, `${validFromMs(pair)}.pem`);
    replaceFile(file, `${certPem.trim()}\n${keyPem.trim()}\n`, { sync: true });
    const isInstalled = this.reload();
    for (const old of this.stores().slice(0, -RETAINED_PAIRS)) rmSync(old, { force: true });
    return isInstalled;
  }

  /** Returns the private key of an unfinished renewal, or undefined if there is no such key. */
  readNextKey(): string | undefined {
    try {
      const keyPem = readFileSync(join(this.directory, NEXT_KEY_FILE), 'utf8');
      return this.certificate.checkPrivateKey(createPrivateKey(keyPem)) ? undefined : keyPem;
    } catch {
      return undefined;
    }
  }

  /**
   * Stores the private key for a renewal durably. Call before the request: once the CA has certified the key,
   * the current key can request no other certificate, even if the reply is lost.
   */
  storeNextKey(keyPem: string): void {
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    replaceFile(join(this.directory, NEXT_KEY_FILE), keyPem, { sync: true });
    for (const directory of [this.directory, this.config.paths.lib]) syncDirectory(directory);
  }

  // Returns the paths of the renewed pairs, oldest first.
  private stores(): string[] {
    try {
      const names = readdirSync(this.directory).filter((name) => /^\d+\.pem$/.test(name));
      return names
        .sort((left, right) => Number.parseInt(left) - Number.parseInt(right))
        .map((name) => join(this.directory, name));
    } catch {
      return []; // the certificate was never renewed
    }
  }

  // Also rejects pairs left over from a cluster to which this machine belonged earlier.
  private belongsToThisNode({
    certificate,
    keyPem,
  }: Pick<CertificatePair, 'certificate' | 'keyPem'>): boolean {
    const authority = new X509Certificate(this.ca);
    const isIssued = isIssuedBy(authority, certificate);
    const member = memberOf(commonNameIn(certificate.subject));
    return (
      isIssued &&
      member?.id === this.config.node.id &&
      tenureOf(member) === this.tenure &&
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

// A pair may be incomplete while an administrator replaces the configured files. The current pair then stays
// in use.
function tryReadPair(files: CertificateFiles): CertificatePair | undefined {
  try {
    return readPair(files);
  } catch {
    return undefined;
  }
}
