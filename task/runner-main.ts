// The entry point of a runner, the process that executes one task. A task is a JavaScript program that
// migrates by serializing its state. The task owns stdin, stdout and stderr, and descriptor 3 is the control
// socket to the agent (messages.ts). The main thread signs checkpoints while the task computes in a worker
// thread. The process exits when the control socket closes.
import { fstatSync, lstatSync } from 'node:fs';
import { Socket } from 'node:net';
import { dirname } from 'node:path';
import { disableInspectorSignal } from '../proto/inspector-signal';
import { TaskExecution } from './execution';
import { removeHugePageTunable } from './huge-pages';
import {
  encodeMessage,
  MessageReader,
  truncateTexts,
  type FromRunner,
  type Message,
  type ToRunner,
} from './messages';

const CHANNEL_FD = 3;

// The runner changes the directory, and not the agent, because a hung file system must not block the agent.
// On another node, any user could have created the path of a temporary directory, or a symbolic link at that path.
function enterDirectory(directory: string, homeOwner = 0): void {
  const hasExpectedOwner = (path: string): boolean =>
    [0, homeOwner, process.getuid?.()].includes(lstatSync(path).uid);
  const isPathTrusted = (path: string): boolean =>
    path === dirname(path) || (isPathTrusted(dirname(path)) && hasExpectedOwner(path));
  try {
    const mayFollowLinks = isPathTrusted(directory);
    process.chdir(directory);
    if (!hasExpectedOwner('.') || !(mayFollowLinks || process.cwd() === directory)) process.chdir('/');
  } catch {
    process.chdir('/'); // this node has no such directory
  }
}

function main(): void {
  disableInspectorSignal(process);
  removeHugePageTunable(process.env);
  const channel = new Socket({ fd: CHANNEL_FD, readable: true, writable: true });
  const reader = new MessageReader<ToRunner>();
  const execution = new TaskExecution({
    send: (message: Message<FromRunner>, onSent) => {
      const chunks = encodeMessage(truncateTexts(message));
      chunks.forEach((chunk, index) =>
        channel.write(chunk, index === chunks.length - 1 ? onSent : undefined),
      );
    },
  });
  channel.on('data', (chunk: Buffer) => {
    for (const message of reader.push(chunk)) {
      if (message.type === 'load' && message.directory !== undefined)
        enterDirectory(message.directory, message.directoryOwner);
      execution.handleMessage(message);
    }
  });
  channel.on('error', () => process.exit(1)); // the agent is gone
  channel.on('close', () => process.exit(1));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => execution.handleMessage({ type: 'abort', signal }));
}

try {
  if (!fstatSync(CHANNEL_FD).isSocket()) throw new Error('not a socket');
} catch {
  process.stderr.write(
    'krg: this program runs tasks for krgd and expects its messages on descriptor 3; use krgrun to start a task\n',
  );
  process.exit(2);
}
main();
