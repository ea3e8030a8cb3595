// The process of one task: stdin, stdout and stderr are the task's, fd 3 is the channel to whoever started
// it. It signs checkpoints while the task computes in another thread, and ends when the channel closes.
import { fstatSync } from 'node:fs';
import { Socket } from 'node:net';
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

function main(): void {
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
  channel.on('data', (chunk) => reader.push(chunk).forEach((message) => execution.handleMessage(message)));
  channel.on('error', () => process.exit(1)); // whoever listened is gone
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
