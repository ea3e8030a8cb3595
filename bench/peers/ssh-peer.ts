// The ssh baseline for the benchmarks. Starts a private sshd on a lab node, with freshly generated keys. All
// keys and configuration files are in the lab's temporary directory.
import { execFileSync, type ChildProcess } from 'node:child_process';
import { accessSync, constants, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil, type BenchLab } from '../measures/lab';

const SERVER = '/usr/sbin/sshd';

export interface SshPeer {
  /** A command prefix. Arguments appended to the prefix run as a command on the server's node. */
  readonly command: readonly string[];
  /** A command prefix like `command` that also allocates a terminal on the server's node. */
  readonly terminalCommand: readonly string[];
  close(): void;
}

function newKey(path: string): void {
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'bench', '-f', path]);
}

function serverConfig(lab: BenchLab, address: string, port: number): string {
  const pathOf = (name: string): string => join(lab.directory, name);
  return [
    `ListenAddress ${address}:${port}`,
    `HostKey ${pathOf('host')}`,
    `AuthorizedKeysFile ${pathOf('user.pub')}`,
    `PidFile none`,
    'StrictModes no',
    'UsePAM no',
    'PermitRootLogin yes',
    'PasswordAuthentication no',
    'UseDNS no',
    'MaxStartups 100',
  ].join('\n');
}

function clientCommand(lab: BenchLab, port: number): string[] {
  const options = [
    `UserKnownHostsFile=${join(lab.directory, 'known')}`,
    'StrictHostKeyChecking=yes',
    'BatchMode=yes',
    'LogLevel=ERROR',
    'EscapeChar=none',
  ];
  return [
    'ssh',
    '-F',
    '/dev/null',
    '-i',
    join(lab.directory, 'user'),
    '-p',
    String(port),
    ...options.flatMap((option) => ['-o', option]),
  ];
}

// Polls until an ssh login succeeds. An sshd that cannot start logs the reason to sshd.log and exits, which
// ends the wait with an error.
async function waitUntilReady(
  lab: BenchLab,
  server: ChildProcess,
  command: readonly string[],
): Promise<void> {
  await pollUntil(async () => {
    if (server.exitCode !== null) throw new Error(`${SERVER} ended with status ${server.exitCode}`);
    return lab.exec('n1', [...command, 'true']).then(
      () => true,
      () => undefined,
    );
  });
}

/** Starts sshd on `node`. If sshd is not installed, prints a warning and returns undefined. */
export async function startSsh(
  lab: BenchLab,
  node: string,
  address: string,
  port: number,
): Promise<SshPeer | undefined> {
  try {
    accessSync(SERVER, constants.X_OK);
  } catch {
    process.stderr.write(`bench: ssh is skipped: cannot find ${SERVER} (Debian: openssh-server)\n`);
    return undefined;
  }
  newKey(join(lab.directory, 'host'));
  newKey(join(lab.directory, 'user'));
  writeFileSync(
    join(lab.directory, 'known'),
    `[${address}]:${port} ${readFileSync(join(lab.directory, 'host.pub'), 'utf8')}`,
  );
  writeFileSync(join(lab.directory, 'sshd'), `${serverConfig(lab, address, port)}\n`);
  const server = lab.spawn(node, [
    'bash',
    '-c',
    `mkdir -p /run/sshd && exec ${SERVER} -D -e -f ${join(lab.directory, 'sshd')} 2> ${join(lab.directory, 'sshd.log')}`,
  ]);
  const commandPrefix = clientCommand(lab, port);
  await waitUntilReady(lab, server, [...commandPrefix, `root@${address}`]);
  return {
    command: [...commandPrefix, '-T', `root@${address}`],
    terminalCommand: [...commandPrefix, '-tt', `root@${address}`],
    close: () => void server.kill(),
  };
}
