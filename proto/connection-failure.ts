// The reasons why a connection to another node fails, with the words and the firewall commands that error
// messages and `krgadm doctor` show for them.

/** The description of each cause. */
export const CONNECTION_FAILURES = {
  dns: 'the host name cannot be resolved',
  refused: 'connection refused',
  timeout: 'connection timed out',
  unreachable: 'no route to host',
  silent: 'the port accepts connections but does not answer',
  closed: 'the connection was closed',
  'not-tls': 'a program other than krg listens there',
  'wrong-certificate': 'the server has the certificate of another node or cluster',
  'certificate-time': "the server's certificate is not valid at this machine's time",
  other: 'the connection failed',
} as const;

export type ConnectionFailure = keyof typeof CONNECTION_FAILURES;

// The first match wins. The patterns cover Node.js error codes and the messages of grpc-js and OpenSSL.
const PATTERNS: readonly (readonly [RegExp, ConnectionFailure])[] = [
  [/ENOTFOUND|EAI_|Name resolution failed/, 'dns'],
  [/ECONNREFUSED/, 'refused'],
  // The last two mean that grpc-js was still connecting when the agent gave up or the deadline passed.
  [/ETIMEDOUT|Channel closed before call started|Waiting for LB pick/, 'timeout'],
  [/EHOSTUNREACH|ENETUNREACH|EHOSTDOWN|EACCES|EPERM/, 'unreachable'],
  [/certificate is not yet valid|certificate has expired/, 'certificate-time'],
  [/certificate/, 'wrong-certificate'],
  [/ERR_SSL|SSL routines|EPROTO/, 'not-tls'],
  [/ECONNRESET|EPIPE|Connection dropped|socket disconnected/, 'closed'],
];

/** Classifies the code or message of a connection error. */
export function classifyConnectionError(text: string): ConnectionFailure {
  return PATTERNS.find(([pattern]) => pattern.test(text))?.[1] ?? 'other';
}

/** Whether a cause that another node reported is known to this version. */
export function isConnectionFailure(text: string): text is ConnectionFailure {
  return Object.hasOwn(CONNECTION_FAILURES, text);
}

/** Returns the commands that open a TCP port in ufw, firewalld and nftables, in that order. */
export function firewallCommands(port: number): string[] {
  return [
    `ufw allow ${port}/tcp`,
    `firewall-cmd --permanent --add-port=${port}/tcp && firewall-cmd --reload`,
    `nft insert rule inet filter input tcp dport ${port} accept`,
  ];
}
