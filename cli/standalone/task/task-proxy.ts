// The main loop of `krgrun --task` while the task (a migratable JavaScript program) runs on any node.
// Forwards output and signals, shows the progress, and exits in the same way as the task.
import { status, type ServiceError } from '@grpc/grpc-js';
import type { TaskChunk__Output } from '../../../proto';
import { decodeRefusal, exitCodeOf, formatRefusal } from '../../../proto/errors';
import { explainAbsentAgent, socketPath } from '../connection';
import { ProgressBar } from './progress-bar';
import type { TaskStream } from './task-client';
import type { Terminal } from '../../in-agent/command';

const FORWARDED_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;
const BROKEN_PIPE = 141; // the shell's exit status for a process killed by SIGPIPE

/** Resolves to the exit status when the task has ended. */
export function proxyTask(stream: TaskStream, name: string, terminal: Terminal): Promise<number> {
  const bar = new ProgressBar(name, process.stderr);
  return new Promise((resolve) => {
    let hasEnded = false;
    const end = (status: number, message = ''): void => {
      if (hasEnded) return;
      hasEnded = true;
      bar.clear();
      if (message !== '') terminal.printError(message);
      stream.end();
      for (const signal of FORWARDED_SIGNALS) process.removeAllListeners(signal);
      resolve(status);
    };
    forwardSignals(stream);
    for (const target of [process.stdout, process.stderr])
      target.removeAllListeners('error').on('error', () => {
        stream.cancel();
        process.exit(BROKEN_PIPE);
      });
    stream.on('data', (chunk: TaskChunk__Output) => {
      if (chunk.kind === 'output' || chunk.kind === 'log') write(stream, bar, chunk);
      else if (chunk.kind === 'progress') bar.show(chunk.value);
      else if (chunk.kind === 'done') end(0);
      else if (chunk.kind === 'refused') {
        const received = decodeRefusal({
          kind: chunk.refusalKind,
          code: chunk.refusalCode,
          message: chunk.text,
        });
        end(exitCodeOf(received), formatRefusal(received));
      } else if (chunk.kind === 'failed') end(chunk.value === 0 ? 1 : chunk.value, chunk.text);
      else if (chunk.kind === 'ended') {
        end(1);
        // The signal handlers have been removed, so the signal terminates this process too.
        process.kill(process.pid, chunk.signal);
      }
    });
    stream.on('error', (error: ServiceError) => end(1, describeError(error)));
    stream.on('end', () => end(1, 'the local agent exited, which terminated the task'));
  });
}

// Forwards each signal once. A second delivery of the same signal has its default effect and does not wait
// for the task.
function forwardSignals(stream: TaskStream): void {
  for (const signal of FORWARDED_SIGNALS) {
    process.once(signal, () => stream.write({ kind: 'end', signal }));
  }
}

// Writes the task's output. If the reader is slow, the stream is paused, which applies backpressure to the
// task.
function write(stream: TaskStream, bar: ProgressBar, { kind, data }: TaskChunk__Output): void {
  const target = kind === 'output' ? process.stdout : process.stderr;
  bar.clear();
  if (target.write(data)) return bar.redraw();
  stream.pause();
  target.once('drain', () => stream.resume());
}

function describeError({ code, details }: ServiceError): string {
  if (/No connection established|ENOENT|ECONNREFUSED/.test(details))
    return formatRefusal(explainAbsentAgent(socketPath()).error);
  if (code === status.UNIMPLEMENTED) return 'the local agent does not support tasks';
  return `lost the connection to the local agent, which terminated the task: ${details}`;
}
