// The entry point of the worker thread that runs a task, a JavaScript program that migrates by serializing
// its state. Evaluates the program, restores the state or calls init(), and calls run(). This thread runs the
// user's code, and is given neither the key that signs checkpoints nor the control socket to the agent.
import { Module } from 'node:module';
import { join } from 'node:path';
import { parentPort, workerData } from 'node:worker_threads';
import type { Task } from './define';
import { DirectOutput, replaceStream } from './output';
import { parseArgument, formatResult } from './format-result';
import { readState } from './signed-checkpoint';
import { SharedControl } from './shared-control';
import { StateFormat } from './state';
import { WorkerTaskContext } from './context';
import type { WorkerTask, WorkerState, ToWorker, FromWorker } from './worker-messages';

type Port = NonNullable<typeof parentPort>;

type AnyTask = Task<unknown, readonly unknown[], unknown>;

// Imports at run time and `__dirname` start here. The sources exist only on the home node, and another user may
// control their path on this node, or the working directory.
const MODULE_DIRECTORY = '/nonexistent/krg/task';

function loadTask({ code, name }: WorkerTask): AnyTask {
  const path = join(MODULE_DIRECTORY, name);
  const module = new Module(path) as Module & { _compile: (code: string, path: string) => void };
  module.filename = path; // without a file name, relative imports start at the working directory
  module._compile(Buffer.from(code).toString(), path); // like require(), including source map support
  const exported = module.exports as { default?: Partial<AnyTask> } & Partial<AnyTask>;
  const task = exported.default ?? exported;
  if (typeof task.run === 'function' && typeof task.init === 'function') return task as AnyTask;
  throw new TypeError(
    `${name} is not a task: the file must contain \`export default defineTask({ init, run })\``,
  );
}

/** Waits for the start message. Resolves with the state to resume from, or with undefined for a new task. */
function waitForStart(port: Port): Promise<WorkerState | undefined> {
  return new Promise((resolve) =>
    port.on('message', (message: ToWorker) =>
      typeof message === 'object' ? resolve(message.begin) : undefined,
    ),
  );
}

// postMessage delivers a Buffer as a Uint8Array.
const asBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer =>
  Buffer.from(buffer, byteOffset, length);

async function main(workerTask: WorkerTask, port: Port): Promise<void> {
  const output = new DirectOutput(1);
  replaceStream('stdout', output);
  replaceStream('stderr', new DirectOutput(2));
  process.setSourceMapsEnabled(true);
  const post = (message: FromWorker, transferList: ArrayBuffer[] = []): void =>
    port.postMessage(message, transferList);
  let began = false;
  try {
    output.cork(); // hold back top-level output, because the task may never start here
    const started = waitForStart(port);
    const task = loadTask(workerTask);
    const format = new StateFormat(task.codecs);
    const context = new WorkerTaskContext(port, new SharedControl(workerTask.shared), format, output);
    port.ref(); // keep the thread alive while waiting for the start
    post({ type: 'ready' });
    const opened = await started;
    port.unref();
    output.uncork();
    const restored =
      opened === undefined ? undefined : readState({ ...opened, payload: asBuffer(opened.payload) }, format);
    if (restored?.ok === false) throw new Error(restored.error.message);
    began = true;
    post({ type: 'began' });
    const state =
      restored === undefined ? await task.init(...workerTask.args.map(parseArgument)) : restored.value;
    const result = formatResult(await task.run(state, context));
    if (result !== '') output.write(result.endsWith('\n') ? result : `${result}\n`);
    post({ type: 'done', result, outputBytes: output.bytes });
  } catch (error) {
    const { message, stack = message } = error instanceof Error ? error : new Error(String(error));
    post({
      type: 'failed',
      message,
      stack: stack
        .split('\n')
        .filter((line) => !line.includes(__dirname))
        .join('\n'),
      began,
    }); // the filter removes krg's own stack frames
  }
}

if (parentPort !== null) void main(workerData as WorkerTask, parentPort);
